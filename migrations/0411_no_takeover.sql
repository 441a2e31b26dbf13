-- The layers of a field say which request restores it.
alter table temporary_change drop column taken_over_by;
