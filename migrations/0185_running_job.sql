-- `run-job` does not change its CronJob, and can wait a day for its Job. Meanwhile, it must not
-- block a file or a Helm release with that CronJob, or the requests that are queued behind them.
create function waits_for_job(u run) returns boolean
language sql stable set search_path = public, pg_temp as $$
    select u.phase = 'verify' and exists (select from request where id = u.request and action = 'run-job')
$$;

-- Replaces `shares_object` from migration 0183. `a` is the run that may block `b`.
create or replace function shares_object(a run, b run) returns boolean language sql stable as $$
    select a.objects && (b.objects || b.targets || b.target)
        or b.objects && (a.targets || a.target) and not waits_for_job(a)
$$;
