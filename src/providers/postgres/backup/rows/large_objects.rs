//! Brings along the large objects that returned rows refer to.
//! <https://www.postgresql.org/docs/current/lo-funcs.html>

use std::time::Instant;

use super::merge::Merge;
use crate::postgres::backup::properties::TO_GRANTEE;
use crate::postgres::client::Session;
use crate::postgres::quote::quote_literal;
use crate::sdk::clients::Failure;

const STAGED: &str = "pg_temp.failoverd_objects";

/// Creates those that the live database lacks, with their owners and rights, and returns their number. It runs in the
/// transaction of the merge, after it, so one that cannot be copied rolls the rows back.
pub(super) async fn copy_missing(
    copy: &Session,
    live: &Session,
    merge: &Merge,
    deadline: Instant,
) -> Result<u64, Failure> {
    let mut total = 0;
    for column in merge.columns.iter().filter(|column| column.is_oid).map(|column| &column.sql) {
        let Merge { staged, own_rows, .. } = merge;
        let missing = format!(
            "SELECT ARRAY(SELECT {column}::oid FROM {staged} INTERSECT SELECT {column}::oid FROM {own_rows} \
             EXCEPT SELECT oid FROM pg_largeobject_metadata)::text"
        );
        let objects = format!(
            "SELECT oid, lo_get(oid), format('ALTER LARGE OBJECT %s OWNER TO %s;', oid, lomowner::regrole)
                || coalesce((SELECT string_agg(format('GRANT %s ON LARGE OBJECT %s', privilege_type, oid) || {TO_GRANTEE}, ';')
                    FROM aclexplode(lomacl)), '')
             FROM pg_largeobject_metadata WHERE oid = ANY ({}::oid[])",
            quote_literal(&live.query_value(&missing, deadline).await?)
        );
        live.query(&format!("CREATE TEMPORARY TABLE {STAGED} (id oid, content bytea, rights text)"), deadline).await?;
        total += copy.copy_to_table(&objects, live, STAGED, deadline).await?;
        let create = format!(
            "DO $$ DECLARE object record; BEGIN FOR object IN TABLE {STAGED} LOOP
                PERFORM lo_from_bytea(object.id, object.content); EXECUTE object.rights;
             END LOOP; END $$; DROP TABLE {STAGED}"
        );
        live.query(&create, deadline).await?;
    }
    Ok(total)
}
