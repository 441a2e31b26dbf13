-- `/metrics` counts the recent undos after which the target has a problem.
create index request_unhealthy_undo on request (updated_at)
    where failure in ('unverified_unhealthy', 'undone_unhealthy', 'partly_undone_unhealthy');
