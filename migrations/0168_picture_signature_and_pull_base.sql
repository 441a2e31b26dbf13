-- Cards that people approve show pictures. Petrel ignores a picture without a signature.
alter table picture add column signature text;

-- The branch for which Petrel opened the pull request. Only a merge into this branch counts.
alter table pull_request add column base text;
