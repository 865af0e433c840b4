//! DNS, which knows each host by its name.

use std::ffi::CStr;
use std::time::Duration;

use libc::{addrinfo, c_char, c_int, sockaddr_in};

use super::replace;
use crate::{kernel, threads};

/// The defaults of `resolv.conf`.
const ATTEMPTS: usize = 2;
const TIMEOUT: Duration = Duration::from_secs(5);

/// One allocation, as the real `freeaddrinfo` expects.
#[repr(C)]
struct Found {
    info: addrinfo,
    address: sockaddr_in,
}

replace! {
    fn getaddrinfo(name: *const c_char, _service: *const c_char, _hints: *const addrinfo, result: *mut *mut addrinfo) -> c_int {
        if !(0..ATTEMPTS).any(|_| responds()) {
            return Ok(libc::EAI_AGAIN);
        }
        let name = CStr::from_ptr(name).to_string_lossy();
        let known = kernel::with(|kernel| kernel.machines.iter().find(|it| it.name == name).map(|it| it.address));
        let Some(address) = known else { return Ok(libc::EAI_NONAME) };
        let found = &mut *libc::calloc(1, size_of::<Found>()).cast::<Found>();
        found.address.sin_family = libc::AF_INET as libc::sa_family_t;
        found.address.sin_addr.s_addr = address.to_bits().to_be();
        (found.info.ai_family, found.info.ai_socktype) = (libc::AF_INET, libc::SOCK_STREAM);
        found.info.ai_addrlen = size_of::<sockaddr_in>() as libc::socklen_t;
        found.info.ai_addr = (&raw mut found.address).cast();
        *result = &raw mut found.info;
        Ok(0)
    }
}

/// Sends one query. If it is lost, this waits for the whole timeout, even if DNS returns meanwhile.
fn responds() -> bool {
    let is_lost = kernel::with(|kernel| kernel.machine().has_silent_dns);
    let until = crate::now() + TIMEOUT;
    while is_lost && crate::now() < until {
        threads::wait(Some(until - crate::now()));
    }
    !is_lost
}
