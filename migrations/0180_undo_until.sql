-- The deadline for the rollouts of an undo, so that a worker that takes over can keep it.
alter table run add column undo_until timestamptz
    constraint run_undo_until check (undo_until between '0001-01-01' and '9999-12-30 22:00+00');
