-- The runner signs a success. Otherwise an attacker with the password of Petrel's database role
-- could start what follows a success, such as the same change on the next cluster.
alter table request add column success_signature text;

-- All identities of the person who signed out. Their sessions that expire before `expires_at` have
-- ended too.
alter table ended_session add column actors text[] not null default '{}';
