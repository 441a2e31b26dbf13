-- Typed values beside the texts `request.note` and `run.undo_because`. Like those texts, they are
-- not signed. They are null in rows that an earlier version wrote.
alter table request add column failure text;
alter table run add column undo_cause text;
