-- A run also excludes other runs on the objects that it changes besides its targets, such as the
-- objects of a file. Otherwise a second run could take an unverified change for the previous state,
-- and restore it in its undo. A break-glass request starts without waiting for these objects.
-- The end of its temporary change does wait, because the other run's undo could bring it back.

-- The keys of these objects, or null if there are none.
alter table run add column objects text[]
    check (array_ndims(objects) = 1 and array_lower(objects, 1) = 1 and array_position(objects, null) is null);
create index run_with_objects on run (id) where ended_at is null and objects is not null;

create function shares_object(a run, b run) returns boolean language sql immutable as $$
    select a.objects && (b.objects || b.targets || b.target) or b.objects && (a.targets || a.target)
$$;

-- Replaces `next_runs` from migration 0091. Only the last two conditions are new.
create or replace function next_runs(at timestamptz, most integer, keys text[]) returns table (request request, run run)
language plpgsql rows 1 set enable_sort = off set enable_hashjoin = off set enable_mergejoin = off as $$
declare
    found_so_far bigint;
begin
    return query
    select r, u
    from run u join request r on r.id = u.request
    where u.lease_until < now() and r.state in ('approved', 'running', 'verifying')
      and not exists (select from encrypted_plan p where p.request = u.request and p.revision = u.revision and p.key <> all(keys))
    order by u.lease_until limit most
    for no key update of r, u skip locked;
    get diagnostics found_so_far = row_count;
    if found_so_far >= most then
        return;
    end if;
    return query
    select r, u
    from run u join request r on r.id = u.request
    where u.ended_at is null and u.lease_until is null and u.waits_for is null
      and r.state in ('approved', 'running', 'verifying') and (u.started_at is not null or r.expires_at > at)
      and not exists (select from encrypted_plan p where p.request = u.request and p.revision = u.revision and p.key <> all(keys))
      and not exists (
          select from run other
          where other.target = u.target and other.id <> u.id and other.ended_at is null and goes_first(other, u))
      -- Few runs have several targets, so the next two checks are fast.
      and not exists (
          select from run other
          where other.targets is not null and other.id <> u.id and other.ended_at is null
            and shares_target(other, u) and goes_first(other, u))
      and (u.targets is null or not exists (
          select from run other
          where other.target = any(u.targets) and other.id <> u.id and other.ended_at is null and goes_first(other, u)))
      and (u.urgent and u.started_at is null or not exists (
          select from run other
          where other.objects is not null and other.id <> u.id and other.ended_at is null
            and shares_object(other, u) and goes_first(other, u)))
      and (u.urgent and u.started_at is null or u.objects is null or not exists (
          select from run other
          where other.id <> u.id and other.ended_at is null and shares_object(other, u) and goes_first(other, u)))
    order by u.urgent desc, u.queued_at limit most - found_so_far
    for no key update of r, u skip locked;
end $$;

-- Replaces `run_overlap_guard` from migration 0092, and adds the objects.
create or replace function run_overlap_guard() returns trigger
language plpgsql set search_path = public, pg_temp as $$
declare
    cluster text := split_part(regexp_replace(new.target, '^drill ', ''), '/', 1);
    is_emergency boolean := new.urgent and old.started_at is null;
begin
    -- Runs with one target can start at the same time. A run with several targets waits until other
    -- claims in its cluster are committed.
    if new.targets is null and new.objects is null then
        perform pg_advisory_xact_lock_shared(hashtext('petrel.run'), hashtext(cluster));
    else
        perform pg_advisory_xact_lock(hashtext('petrel.run'), hashtext(cluster));
    end if;
    -- This statement has a new snapshot, so it sees the claims that were committed during the wait
    -- for the lock. It must not refuse a run that `next_runs` returns again, because workers repeat
    -- a refused claim immediately. So it ignores the objects of break-glass requests: `next_runs` can
    -- return one together with another run on the same object.
    if exists (
           select from run other
           where other.targets is not null and other.id <> new.id
             and other.started_at is not null and other.ended_at is null and not other.aside
             and (new.target = any(other.targets) or new.targets && other.targets))
       or exists (
           select from run other
           where other.target = any(new.targets) and other.id <> new.id
             and other.started_at is not null and other.ended_at is null and not other.aside)
       or not is_emergency and exists (
           select from run other
           where other.objects is not null and other.id <> new.id and not other.urgent and shares_object(other, new)
             and other.started_at is not null and other.ended_at is null and not other.aside)
       or not is_emergency and new.objects is not null and exists (
           select from run other
           where other.id <> new.id and not other.urgent and shares_object(other, new)
             and other.started_at is not null and other.ended_at is null and not other.aside) then
        raise exception 'another run holds a target of run %', new.id
            using errcode = 'unique_violation', constraint = 'run_one_per_target';
    end if;
    return new;
end $$;
