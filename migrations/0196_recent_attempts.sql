-- Lets healing limits and statistics skip old attempts.
create index attempt_time on attempt (at);
