//! Decodes hexadecimal text. It must be fast even without compiler optimisation, because records and stores
//! produce megabytes of such text.

/// Value of each hexadecimal digit, by character code.
const DIGITS: [u8; 256] = {
    let (mut digits, mut digit) = ([0; 256], 0);
    while digit < 16 {
        digits[b"0123456789abcdef"[digit] as usize] = digit as u8;
        digits[b"0123456789ABCDEF"[digit] as usize] = digit as u8;
        digit += 1;
    }
    digits
};

#[must_use]
pub fn byte(high: u8, low: u8) -> u8 {
    (DIGITS[high as usize] << 4) | DIGITS[low as usize]
}

#[must_use]
pub fn decode(digits: &str) -> Vec<u8> {
    let (pairs, _) = digits.as_bytes().as_chunks::<2>();
    pairs.iter().map(|[high, low]| byte(*high, *low)).collect()
}

#[cfg(test)]
mod tests {
    #[test]
    fn digits_of_both_cases_are_read() {
        assert_eq!(super::decode("00fFA0"), [0, 255, 160]);
    }
}
