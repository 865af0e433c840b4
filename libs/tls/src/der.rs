//! Splits DER, the encoding of certificates, into its elements.

/// The tag of a certificate's version, which version 1 omits.
pub const VERSION: u8 = 0xa0;

/// A part of a certificate: an element in DER, and what follows it.
pub struct Element<'a> {
    pub tag: u8,
    pub content: &'a [u8],
    pub rest: &'a [u8],
}

pub fn first(input: &[u8]) -> Option<Element<'_>> {
    let (&tag, rest) = input.split_first()?;
    let (&length, rest) = rest.split_first()?;
    let (length, rest) = match length {
        0..=0x7f => (usize::from(length), rest),
        // The length has bytes of its own. No certificate needs more than three.
        0x81..=0x83 => {
            let (bytes, rest) = rest.split_at_checked(usize::from(length & 0x7f))?;
            (bytes.iter().fold(0_usize, |length, byte| (length << 8) | usize::from(*byte)), rest)
        }
        _ => return None,
    };
    let (content, rest) = rest.split_at_checked(length)?;
    Some(Element { tag, content, rest })
}

/// The elements of the input, up to the first damaged one.
pub fn elements(input: &[u8]) -> impl Iterator<Item = Element<'_>> {
    std::iter::successors(first(input), |element| first(element.rest))
}
