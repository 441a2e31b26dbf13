// Helps people to fill in the forms of commands: completion, an editor for manifests, and uploads.
"use strict";
(() => {
  const { find, all, offer, parse } = window.petrel;
  const form = find("form[data-command]");

  // --- Completion in forms for commands. The page already contains the words for the first cluster
  // and namespace.
  const value = (name) => form.elements.namedItem(name)?.value || "";
  const suggestWords = async ({ target: field }) => {
    if (!field.list) return;
    const place = ["cluster", "namespace"].filter(value).map((name) => ` --${name} ${value(name)}`).join("");
    const before = field.dataset.before.replace(/^ x/, () => ` ${value("target") || "x"}`);
    const text = `${form.dataset.command}${place}${before} ${field.value}`;
    const query = new URLSearchParams({ room: value("form_room"), text });
    const answer = await fetch(`/complete?${query}`, { headers: { Accept: "application/json" } }).catch(() => null);
    if (answer?.ok) field.list.replaceChildren(...(await answer.json()).map((option) => new Option(option.help, option.word)));
  };
  for (const type of ["focusin", "input"]) form.addEventListener(type, suggestWords);

  // --- The badge of a production cluster follows the field "Cluster".
  form.addEventListener("input", () => {
    const chosen = value("cluster").trim();
    for (const badge of all("[data-production]", form)) badge.hidden = badge.dataset.production !== chosen;
  });

  // --- Browsers load the form again after Back, so its entry in the history keeps the typed text.
  // People must type confirmations anew.
  const kept = all(":is(input, textarea, select)[name]:not([type=hidden], [name=typed], [name=code])", form);
  const property = (field) => field.type === "checkbox" ? "checked" : "value";
  const keep = () => history.replaceState(Object.fromEntries(kept.map((field) => [field.name, field[property(field)]])), "");
  if (history.state) {
    for (const field of kept.filter((one) => one.name in history.state)) field[property(field)] = history.state[field.name];
    form.dispatchEvent(new Event("input"));
  }
  for (const type of ["change", "submit"]) form.addEventListener(type, keep);

  // --- The editor for manifests. The server completes the fields of each kind.
  const editor = find("textarea[data-manifest]");
  if (editor) {
    const problems = find("[data-problems]"), list = find("#choices");
    let told = "";
    const before = () => editor.value.slice(0, editor.selectionStart);
    const word = () => before().match(/\S*$/)[0];
    // Use `execCommand`, so that the reader can undo the insertion.
    const type = (text) => document.execCommand("insertText", false, text);
    const ask = async (wanted) => {
      const body = new URLSearchParams({
        csrf: value("csrf"), room: value("form_room"), cluster: value("cluster"),
        before: before(), after: editor.value.slice(editor.selectionStart),
      });
      const answer = await fetch("/manifests", { method: "POST", body }).catch(() => null);
      if (!answer?.ok) return [];
      const found = await answer.json();
      if (found.problems !== told) problems.replaceChildren(parse(told = found.problems));
      const lines = before().split("\n"), height = parseFloat(getComputedStyle(editor).lineHeight);
      list.style.top = `${(lines.length + .5) * height - editor.scrollTop}px`;
      list.style.left = `min(${lines.at(-1).length - word().length}ch, 50%)`;
      return wanted || document.activeElement === editor && /\w$/.test(word()) ? found.choices : [];
    };
    const choices = offer(editor, list, ask, (choice) => {
      editor.setSelectionRange(editor.selectionStart - word().length, editor.selectionStart);
      type(choice.text);
    });
    editor.addEventListener("input", () => choices.suggest());
    form.addEventListener("change", (event) => event.target !== editor && choices.suggest());
    editor.addEventListener("keydown", (event) => {
      if (event.isComposing || choices.key(event) || event.key !== "Enter") return;
      event.preventDefault();
      const line = before().split("\n").pop();
      const indentation = line.match(/^(?: |- )*/)[0].replaceAll("-", " ");
      type(`\n${indentation}${/:\s*$/.test(line) ? "  " : ""}`);
    });
    problems.addEventListener("click", (event) => {
      if (!event.target.dataset.line) return;
      const lines = editor.value.split("\n"), line = event.target.dataset.line - 1;
      const start = lines.slice(0, line).join("\n").length + (line ? 1 : 0);
      editor.focus();
      editor.setSelectionRange(start, start + (lines[line] || "").length);
    });
    choices.suggest();
  }

  // --- Uploads. Files replace the text of the text area.
  find("[data-upload]")?.addEventListener("change", async ({ target }) => {
    // Unlike `file.text()`, a FileReader decodes by the byte order mark.
    const read = (file) => new Promise((resolve, reject) => {
      const reader = new FileReader();
      reader.onload = () => resolve(reader.result);
      reader.onerror = () => reject(reader.error);
      reader.readAsText(file);
    });
    const texts = await Promise.all([...target.files].map(read));
    const area = find("textarea", form);
    area.value = texts.join("\n---\n");
    area.dispatchEvent(new Event("input"));
    target.value = ""; // The same file can be uploaded again.
  });
})();
