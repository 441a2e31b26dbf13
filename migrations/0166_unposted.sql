-- No claim up to this token has posted a message, so the next claim need not search the room for
-- one. A worker that crashes, or that runs the previous version, does not advance this number.
alter table delivery add column unposted_token bigint not null default 0;
