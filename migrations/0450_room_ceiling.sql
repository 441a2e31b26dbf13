-- A summary stands for the messages about incidents that exceed the ceiling of its room.
alter table card add column is_summary boolean not null default false,
    drop constraint card_subject,
    add constraint card_subject check ((content is null) = (num_nonnulls(request, incident) > 0 or is_summary));

-- Whether a room gets a message about an incident. `is_critical` is the state of the incident at
-- that decision. A summary keeps counting an incident whose message was posted later.
create table admission (
    card uuid not null,
    room text not null,
    incident uuid not null,
    at timestamptz not null check (at between '0001-01-01' and '9999-12-30 22:00+00'),
    is_critical boolean not null,
    is_posted boolean not null,
    summary uuid references card on delete set null,
    primary key (card, room),
    foreign key (card, room) references delivery on delete cascade
);
create index admission_posted on admission (room, at) where is_posted;
create index admission_folded on admission (room, at) where not is_posted;
create index admission_incident on admission (incident) where summary is not null;
create index admission_summary on admission (summary) where summary is not null;

-- When Petrel last tried to send the page `sent`.
alter table incident_call add column sent_at timestamptz
    check (sent_at between '0001-01-01' and '9999-12-30 22:00+00');
create index incident_call_sent_at on incident_call (sent_at) where sent_at is not null;
