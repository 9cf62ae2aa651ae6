//! Tests of the cluster configuration.

use super::*;

const STATE: &str = "[daemon]\nname = \"a\"\nstate = \"etcd://n1:1,n2:1,n3:1\"\n";
const TLS: &str =
    "[vantage_tls]\nca_file = \"/etc/hostname\"\ncertificate_file = \"/etc/hostname\"\nkey_file = \"/etc/hostname\"\n";

fn member(name: &str, domain: &str) -> String {
    format!("[members.{name}]\ndomain = \"{domain}\"\nurl = \"https://{name}.example:7946\"\n")
}

fn codes(text: &str) -> Vec<String> {
    ConfigDir::new(text).codes_except(&["no_anchors", "unheard_witnesses"])
}

#[test]
fn invalid_cluster_settings_are_reported() {
    let (a, b, c) = (member("a", "one"), member("b", "two"), member("c", "three"));
    let quorum = "[quorum]\nvantages = 2\n";
    for (text, expected) in [
        (format!("{STATE}{quorum}{TLS}{a}{b}{c}"), vec![]),
        (format!("{STATE}{quorum}{TLS}{b}{c}"), vec!["not_a_member"]),
        (format!("{STATE}{quorum}{a}{b}{c}"), vec!["missing_key"]),
        (format!("{STATE}{a}"), vec!["one_member"]),
        (format!("{STATE}{TLS}{a}{}", member("b", "one")), vec!["one_domain"]),
        (format!("{STATE}failure_domain = \"two\"\n{quorum}{TLS}{a}{b}"), vec!["two_domains"]),
        (format!("{quorum}{TLS}{a}{b}"), vec!["no_shared_state"]),
        (format!("{STATE}{quorum}{TLS}{a}{b}[etcd]\nttl = \"1s\"\n"), vec!["bad_ttl"]),
        (format!("{STATE}{quorum}{TLS}{a}{b}[etcd]\nttl = \"2500ms\"\n"), vec!["bad_ttl"]),
        (format!("{STATE}{quorum}{TLS}{a}{b}[etcd]\ntls = {{ key_file = \"/etc/hostname\" }}\n"), vec!["missing_key"]),
        (format!("{STATE}{quorum}{TLS}{a}{b}[etcd]\nlocal = \"x.db\"\n"), vec!["relative_path"]),
        (
            format!("{STATE}{quorum}{TLS}{a}{b}[witnesses.b]\ndomain = \"x\"\nurl = \"https://x:1\"\n"),
            vec!["ambiguous_name"],
        ),
        ("[etcd]\nttl = \"5s\"\n".to_owned(), vec!["not_used"]),
        (
            format!(
                "{STATE}{quorum}{TLS}{a}{b}[health_switch]\nlisten = \"127.0.0.1:1\"\n[health_switch.switches]\nx = {{ initially = \"off\" }}\n"
            ),
            vec!["not_shared"],
        ),
    ] {
        assert_eq!(codes(&text), expected, "{text}");
    }
}

#[test]
fn peers_are_vantages_and_own_entry_sets_domain() {
    let (a, b) = (member("a", "one"), member("b", "two"));
    let settings = ConfigDir::new(&format!("{STATE}[quorum]\nvantages = 2\n{TLS}{a}{b}")).load_ok().settings;
    assert_eq!(settings.domain.as_str(), "one");
    let peers: Vec<_> = settings.witnesses.iter().map(|peer| (peer.name.as_str(), peer.domain.as_str())).collect();
    assert_eq!(peers, [("b", "two")]);
}

#[test]
fn members_in_one_named_region_keep_a_vote_each() {
    let (a, b) = (member("a", "west.a"), member("b", "west.b"));
    let text = format!("{STATE}failure_domain = \"west\"\n[quorum]\nvantages = 2\n{TLS}{a}{b}");
    assert_eq!(ConfigDir::new(&text).load_ok().settings.domain.as_str(), "west.a");
}
