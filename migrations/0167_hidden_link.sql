-- A link can only be removed, or replaced by a newer link. Otherwise an attacker with the password
-- of Petrel's database role could hide a link from `people unlink`, and restore it later.
create or replace function identity_guard() returns trigger language plpgsql as $$
begin
    raise exception 'only a newer link can change or restore the link of %', old.actor
        using errcode = 'integrity_constraint_violation';
end $$;
drop trigger identity_guard on identity;
create trigger identity_guard before update on identity for each row
    when (new.linked_at < old.linked_at
        or new.linked_at = old.linked_at
            and (new.person <> old.person or new.by_actor <> old.by_actor or new.signature <> old.signature)
        or old.unlinked_at is not null and new.unlinked_at is distinct from old.unlinked_at
            and new.linked_at <= greatest(old.linked_at, old.unlinked_at))
    execute function identity_guard();
