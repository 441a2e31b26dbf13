-- Typed values beside the texts `request.note` and `run.undo_because`. Like those texts, they are
-- not signed. They are null in rows that an earlier version wrote.
alter table request add column failure text;
alter table run add column undo_cause text;

-- Whether `run.progress` reports an undo that keeps failing.
alter table run add column undo_is_late boolean not null default false;
