-- Decides whether a room gets a new message about an incident, and returns that. The decision stays,
-- unless a folded incident becomes critical. A message is posted if the room has got fewer than `places`
-- of its sort since `since`: those whose keys begin with `news`, or the others. Otherwise it joins the
-- summary that has grown since `summary_since`, or else `new_summary`.
--
-- It is one call, because the deliveries of a flood wait for the lock of their room, and each of them
-- holds a connection meanwhile. The function is volatile, so it sees what was committed while it waited.
create function admit(
    of_card uuid, of_room text, of_incident uuid, critical boolean, moment timestamptz,
    places bigint, since timestamptz, news text, is_news boolean,
    summary_since timestamptz, new_summary uuid, reader text)
returns boolean language plpgsql volatile set search_path = public, pg_temp as $$
declare
    posted boolean;
    folded_into uuid;
begin
    select is_posted into posted from admission
    where card = of_card and room = of_room and (is_posted or is_critical or not critical);
    if found then
        return posted;
    end if;
    perform pg_advisory_xact_lock(hashtext('petrel.room'), hashtext(of_room));
    select count(*) < places into posted from admission a join card c on c.id = a.card
    where room = of_room and is_posted and at > since and coalesce(starts_with(c.key, news), false) = is_news;
    if not posted then
        select summary into folded_into from admission
        where room = of_room and not is_posted and at > summary_since and summary is not null
        order by at desc limit 1;
        if not found then
            folded_into := new_summary;
            insert into card (id, is_summary) values (new_summary, true);
            insert into delivery (card, room, only_for, wanted) values (new_summary, of_room, reader, 1);
        end if;
    end if;
    insert into admission as a (card, room, incident, at, is_critical, is_posted, summary)
    values (of_card, of_room, of_incident, moment, critical, posted, folded_into)
    on conflict (card, room) do update
    set at = excluded.at, is_critical = excluded.is_critical, is_posted = a.is_posted or excluded.is_posted,
        summary = coalesce(excluded.summary, a.summary)
    returning is_posted into posted;
    return posted;
end $$;
