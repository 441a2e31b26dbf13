-- Each plan lists the running requests. Without this index, that reads the whole queue.
create index run_started on run (request) where ended_at is null and started_at is not null;
