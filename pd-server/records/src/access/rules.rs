//! The roles that the configuration of a member gives to certificates and tokens.

use std::collections::BTreeMap;

use super::CallerRole;
use super::token_file::TokenFile;

/// The roles of certificates and tokens.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Rules {
    /// By the common name of a certificate.
    certificates: BTreeMap<String, Vec<CallerRole>>,
    tokens: Option<TokenFile>,
}

impl Rules {
    /// Gives a role to the certificates with these common names.
    pub fn add_certificates(&mut self, role: CallerRole, names: &[String]) {
        for name in names {
            self.certificates.entry(name.clone()).or_default().push(role);
        }
    }

    /// Gives roles to the tokens of a file.
    pub fn set_tokens(&mut self, tokens: TokenFile) {
        self.tokens = Some(tokens);
    }

    /// The file of tokens, if there is one.
    pub fn tokens(&self) -> Option<&TokenFile> {
        self.tokens.as_ref()
    }

    /// The roles of a certificate with this common name.
    pub fn of_certificate(&self, name: &str) -> &[CallerRole] {
        self.certificates.get(name).map_or(&[], Vec::as_slice)
    }

    pub fn is_member(&self, certificate: Option<&str>) -> bool {
        certificate.is_some_and(|name| self.of_certificate(name).contains(&CallerRole::Member))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_certificate_can_have_several_roles() {
        let mut rules = Rules::default();
        rules.add_certificates(CallerRole::Store, &["all".to_owned(), "tikv".to_owned()]);
        rules.add_certificates(CallerRole::Member, &["all".to_owned()]);
        assert_eq!(rules.of_certificate("all"), [CallerRole::Store, CallerRole::Member]);
        assert!(rules.is_member(Some("all")) && !rules.is_member(Some("tikv")) && !rules.is_member(None));
        assert!(rules.of_certificate("client").is_empty());
    }
}
