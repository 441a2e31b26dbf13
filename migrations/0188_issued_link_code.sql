-- An attacker with the password of the serving role must not bring back a link code that is used or
-- invalid, or hide a code while Petrel invalidates it.

-- The hashes of all codes so far. The serving role has no rights on this table.
create table issued_link_code (code bytea primary key);

-- Refuses a code that has been stored before.
create function record_link_code() returns trigger
language plpgsql security definer set search_path = public, pg_temp as $$
begin
    insert into issued_link_code values (new.code) on conflict do nothing;
    if not found then
        raise exception 'a change of the offer for % needs a new code', new.person
            using errcode = 'integrity_constraint_violation';
    end if;
    return null;
end $$;
revoke all on function record_link_code() from public;
create trigger link_code_added after insert on link_offer for each row execute function record_link_code();
create trigger link_code_changed after update on link_offer for each row
    when ((new.actor, new.place, new.key, new.code, new.expires_at, new.signature)
        is distinct from (old.actor, old.place, old.key, old.code, old.expires_at, old.signature))
    execute function record_link_code();
insert into issued_link_code select distinct code from link_offer;
