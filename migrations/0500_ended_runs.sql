-- The look for an incident's cause asks whether a run has just ended.
create index run_ended on run (ended_at) where ended_at is not null;
