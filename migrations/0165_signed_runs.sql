-- The runner signs a success. Otherwise an attacker with the password of Petrel's database role
-- could start what follows a success, such as the same change on the next cluster.
alter table request add column success_signature text;

-- All identities of the person who signed out. Their sessions that expire before `expires_at` have
-- ended too.
alter table ended_session add column actors text[] not null default '{}'
    check (array_ndims(actors) = 1 and array_lower(actors, 1) = 1 and array_position(actors, null) is null);

-- Workers trust the rows of steps when they continue a run.
alter table step add column signature text;
alter table run add column verified_signature text;

-- Nobody can remove a cancellation, or change the time for votes on a plan.
create function request_deadline_guard() returns trigger language plpgsql as $$
begin
    raise exception 'the cancellation of request % and its time for votes never change', old.id
        using errcode = 'check_violation';
end $$;
create trigger request_deadline_guard before update on request for each row
    when (old.cancel is not null and new.cancel is null
        or old.state = 'awaiting' and new.state = 'awaiting' and new.expires_at <> old.expires_at)
    execute function request_deadline_guard();
