-- Returns the field `source` of an event, even if the event is forged.
--
-- A `json` column accepts escapes such as `\u0000`, but `->>` fails on them, in any field. One
-- forged event would then break each statement that searches all alerts. So this function first
-- turns every `\u` into the harmless `\n`. The sources that Petrel searches for contain no escapes.
create function event_source(event json) returns text language sql immutable parallel safe
    return replace(event::text, '\u', '\n')::json ->> 'source';
