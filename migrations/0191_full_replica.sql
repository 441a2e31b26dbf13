-- A replica that holds its maximum number of runs is full. It still claims break-glass requests, and
-- runs that have started, such as the undo of a temporary change.

-- Like `next_runs` from migration 0183, which the previous version of Petrel still calls. Only
-- `is_full` is new.
create function next_runs(at timestamptz, most integer, keys text[], is_full boolean)
returns table (request request, run run)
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
      and (not is_full or u.urgent or u.started_at is not null)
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
