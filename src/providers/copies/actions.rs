//! Builds the actions from their parameters.

use super::local::{RemoveCopy, RestoreCopy};
use super::rows::{CompareRows, ReturnRows};
use super::settings::{PostgresCompareRows, PostgresRemoveCopy, PostgresRestoreCopy, PostgresReturnRows};
use crate::sdk::action::added::added_action;

added_action!(PostgresRestoreCopy => RestoreCopy);
added_action!(PostgresRemoveCopy => RemoveCopy);
added_action!(PostgresCompareRows => CompareRows);
added_action!(PostgresReturnRows => ReturnRows);
