-- Marks the part of the audit log that was written before Petrel signed its rows. `petrel migrate`
-- signs the rows that agree with this part, and then empties the table (`ledger/src/store/adopt`).
-- The serving role has no rights on the table, and cannot change the times that fill it. So it
-- cannot make a new entry look old.
create table unsigned_history (
    -- The migration that introduced signatures: 26 for requests, 46 for healing, 165 for results.
    migration bigint primary key,
    last_entry bigint not null
);

insert into unsigned_history (migration, last_entry)
select version, last_entry
from _sqlx_migrations, lateral (
    select case
        -- This session has applied that migration too, so all entries are older.
        when installed_on >= (select backend_start from pg_stat_activity where pid = pg_backend_pid())
            then (select max(id) from entry)
        else (select max(entry_id[cardinality(entry_id)]) from seal where sealed_at < installed_on)
    end as last_entry) old
where version in (26, 46, 165) and last_entry is not null;
