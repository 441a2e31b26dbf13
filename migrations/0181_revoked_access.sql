-- An attacker with the password of the serving role must not bring back a session that has ended,
-- or a passkey that an administrator has deleted.

-- Signing out records the end of each session that has a row. So both rows must stay until the
-- session expires. Only the owner of the database may delete them earlier.
create function keep_session() returns trigger language plpgsql set search_path = public, pg_temp as $$
begin
    if exists (select from session where id = old.id and expires_at > now())
        and not pg_has_role((select relowner from pg_class where oid = tg_relid), 'usage')
    then
        raise exception 'a row of % must stay until its session expires', tg_table_name
            using errcode = 'integrity_constraint_violation';
    end if;
    return old;
end $$;
create trigger session_kept before delete on session for each row execute function keep_session();
create trigger ended_session_kept before delete on ended_session for each row execute function keep_session();

-- The ids of all passkeys, including deleted ones. The serving role has no rights on this table.
create table used_passkey_id (id text primary key);

-- Skips the insert of a passkey whose id has been used.
create function use_passkey_id() returns trigger
language plpgsql security definer set search_path = public, pg_temp as $$
begin
    insert into used_passkey_id values (new.id) on conflict do nothing;
    if found then
        return new;
    end if;
    return null;
end $$;
revoke all on function use_passkey_id() from public;
create trigger passkey_added_once before insert on passkey for each row execute function use_passkey_id();
insert into used_passkey_id select id from passkey;
