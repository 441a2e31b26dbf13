-- Nobody can delete an entry, so a huge one would stop sealing and `petrel audit verify` for ever.
-- The limit is twice the largest response of a cluster, whose message an entry can quote.
alter table entry add constraint entry_size
    check (octet_length(kind)::bigint + octet_length(actor) + octet_length(body::text) <= 128 * 1024 * 1024) not valid;
