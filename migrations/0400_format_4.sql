-- Stored format 4. `petrel migrate` applies this file inside the conversion (`ledger/src/convert`),
-- which signs all rows again. A signature now leaves out empty columns, and that of a cancellation
-- covers `cancel_undoes`.

-- Only active runs use these, and the audit log has each question.
update run set question = null, question_signature = null, watch = null, watch_signature = null
where num_nonnulls(question, question_signature, watch, watch_signature) > 0;
