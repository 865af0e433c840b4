//! A constant for each gRPC method, such as [`pd::GetStore`]. It ties the method's path to its message types,
//! so that a server can register handlers one by one and still have the compiler check them.

#![allow(non_upper_case_globals, reason = "the constants are spelled like the methods")]

use std::marker::PhantomData;

use crate::codec::Undecoded;

/// A method that receives `Q` and returns `A`. Each is a message, or a [`Streamed`] one.
pub struct Method<Q, A> {
    pub path: &'static str,
    messages: PhantomData<fn(Q) -> A>,
}

/// Marks the side of a [`Method`] that carries a stream of `M`.
pub struct Streamed<M>(PhantomData<M>);

impl<Q, A> Method<Q, A> {
    pub const fn new(path: &'static str) -> Self {
        Self { path, messages: PhantomData }
    }
}

impl<Q, A> Method<Streamed<Q>, A> {
    /// The same method for a handler that decodes the requests itself.
    pub const fn undecoded(self) -> Method<Streamed<Undecoded<Q>>, A> {
        Method::new(self.path)
    }
}

include!(concat!(env!("OUT_DIR"), "/methods.rs"));
