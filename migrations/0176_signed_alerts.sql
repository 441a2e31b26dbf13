-- `petrel audit verify` skips empty signatures of alerts, which are older than migration 0046.
-- These triggers refuse new empty signatures. A constraint would also refuse Petrel's own updates of
-- old alerts, which can keep an empty signature.
create function refuse_unsigned() returns trigger language plpgsql as $$
begin
    raise exception 'a row of % must be signed', tg_table_name using errcode = 'check_violation';
end $$;
create trigger trouble_signed before insert on trouble for each row
    when (new.signature = '' or new.event_signature = '') execute function refuse_unsigned();
create trigger trouble_stays_signed before update on trouble for each row
    when (new.signature = '' and old.signature <> '' or new.event_signature = '' and old.event_signature <> '')
    execute function refuse_unsigned();
