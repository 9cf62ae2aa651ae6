//! Checks of a command that depend on how its caller authenticated or on this host's accounts, which the kernel does
//! not know.

use super::caller::{Caller, Identity};
use super::peer::{Gate, Role};
use kernel::OperatorCommand;
use kernel::model::access::is_same_name;

/// The reason that a caller may not send a command.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Forbidden {
    #[error("only the console records sign-ins and ends sessions")]
    ConsoleOnly,
    /// Otherwise a stolen token would outlive its revocation.
    #[error("tokens are created on the daemon's host, through its socket")]
    NotLocal,
    /// Otherwise an approver could approve a second time under another name.
    #[error("only root and the daemon's user can create a token for another person")]
    OtherPerson,
    #[error(
        "{person} is not among the {} of [control]: add the name, or give the e-mail address of a person who signs in \
         with the identity provider",
        .role.list()
    )]
    Unlisted { person: String, role: Role },
}

/// Checks a command. For a new token, it also resolves whom the token is for.
///
/// # Errors
/// Returns the reason that the caller may not send it.
pub(crate) fn admit(
    gate: &Gate,
    caller: &Caller,
    identity: &Identity,
    command: &mut OperatorCommand,
) -> Result<(), Forbidden> {
    match (command, caller) {
        (OperatorCommand::SignIn | OperatorCommand::SignOut { .. }, _) => Err(Forbidden::ConsoleOnly),
        (OperatorCommand::TokenCreate { role, person, program, .. }, Caller::Local(peer)) => {
            let name = person.take().map(|name| gate.canonical_name(&name));
            *person = name.filter(|name| !is_same_name(name, &identity.by));
            match person.as_deref() {
                None => *program |= gate.is_privileged(*peer),
                Some(_) if !gate.is_privileged(*peer) => return Err(Forbidden::OtherPerson),
                Some(name) if !name.contains('@') && gate.role_of(name) < Some(*role) => {
                    return Err(Forbidden::Unlisted { person: name.to_owned(), role: *role });
                }
                Some(_) => {}
            }
            Ok(())
        }
        (OperatorCommand::TokenCreate { .. }, _) => Err(Forbidden::NotLocal),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;
    use crate::api::{AccessLists, Peer};

    /// Returns the person and the program flag of the approver's token that `uid` creates.
    fn create(uid: u32, person: Option<&str>) -> Result<(Option<String>, bool), Forbidden> {
        let lists =
            AccessLists { approvers: vec!["64001".into()], linked: vec!["linda".into()], ..AccessLists::default() };
        let (gate, peer) = (Gate::new(64_000, lists).0, Peer { uid, gid: uid });
        let mut command = OperatorCommand::TokenCreate {
            name: "x".into(),
            role: Role::Approver,
            expires: kernel::model::HumanDuration::secs(60),
            hash: String::new(),
            person: person.map(str::to_owned),
            program: false,
        };
        admit(&gate, &Caller::Local(peer), &Identity { by: gate.name(peer), role: Role::Approver }, &mut command)?;
        let OperatorCommand::TokenCreate { person, program, .. } = command else { unreachable!() };
        Ok((person, program))
    }

    #[test]
    fn token_is_for_its_creator_a_listed_person_or_a_program() {
        for shared in [0, 64_000] {
            assert_eq!(create(shared, None).unwrap(), (None, true));
            assert_eq!(create(shared, Some("linda")).unwrap(), (Some("linda".into()), false));
            assert!(create(shared, Some("ann@shop.example")).is_ok());
            assert_matches!(create(shared, Some("lnida")), Err(Forbidden::Unlisted { .. }));
        }
        assert_eq!(create(64_001, None).unwrap(), (None, false));
        assert_eq!(create(64_001, Some("64001")).unwrap(), (None, false));
        assert_matches!(create(64_001, Some("linda")), Err(Forbidden::OtherPerson));
    }
}
