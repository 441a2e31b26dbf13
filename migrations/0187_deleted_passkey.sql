-- When a passkey of each person was last deleted. Their earlier approvals no longer count, because
-- a thief may have given them with that passkey. The serving role can only read this table.
create table passkey_deletion (
    person text primary key,
    at timestamptz not null check (at between '0001-01-01' and '9999-12-30 22:00+00')
);

create function record_passkey_deletion() returns trigger
language plpgsql security definer set search_path = public, pg_temp as $$
begin
    insert into passkey_deletion values (old.person, clock_timestamp())
        on conflict (person) do update set at = excluded.at;
    return null;
end $$;
revoke all on function record_passkey_deletion() from public;
-- Runs at the commit, because the passkey works until then.
create constraint trigger passkey_deleted after delete on passkey initially deferred
    for each row execute function record_passkey_deletion();
