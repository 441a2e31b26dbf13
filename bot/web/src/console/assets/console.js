// The console also works without scripts. This one adds live updates, answers without reloading the
// page, copying, and times in the reader's time zone.
"use strict";
(() => {
  document.documentElement.classList.add("script");
  const find = (selector, root = document) => root.querySelector(selector);
  const all = (selector, root = document) => [...root.querySelectorAll(selector)];
  // Parses HTML from the server, which has escaped all text from people and clusters.
  const parse = (html) => {
    const template = document.createElement("template");
    template.innerHTML = html;
    return template.content.firstElementChild;
  };

  // The last HTML of the list that this page reloads, to detect changes.
  const list = find("[data-refresh]");
  let listed = list?.outerHTML;

  // --- Times. The server sends UTC. For charts and date filters it needs the time zone's offset in
  // minutes.
  document.cookie = `offset=${-new Date().getTimezoneOffset()}; Path=/; Max-Age=31536000; SameSite=Lax`;
  const localise = (root) => {
    for (const time of all("time", root)) {
      const at = new Date(time.dateTime);
      if (isNaN(at)) continue;
      const clock = at.toLocaleTimeString([], { hour: "2-digit", minute: "2-digit" });
      const today = at.toDateString() === new Date().toDateString();
      time.textContent = today ? clock : `${at.toLocaleDateString([], { day: "numeric", month: "short" })} ${clock}`;
      if (!time.closest("[data-planned]")) continue;
      const utc = at.toLocaleString([], { day: "numeric", month: "short", hour: "2-digit", minute: "2-digit", hourCycle: "h23", timeZone: "UTC" });
      time.textContent = at.getTimezoneOffset() ? `${utc} UTC, which is ${today ? "today " : ""}${time.textContent} for you` : `${utc} UTC`;
    }
  };
  localise(document);

  // Identifies the request and the plan that the form of a button is about.
  const planOf = (form) => ["request", "digest"].map((name) => form.elements.namedItem(name).value).join();

  // --- Replacing an element. Keeps the opened details, the charts, the typed text and the focus.
  const replace = (old, fresh) => {
    for (const opened of all("details[data-keep][open]", old)) {
      const same = find(`details[data-keep="${CSS.escape(opened.dataset.keep)}"]`, fresh);
      if (same) same.open = true;
    }
    for (const chart of all("figure[data-chart]", old)) {
      find(`figure[data-chart="${CSS.escape(chart.dataset.chart)}"]`, fresh)?.replaceWith(chart);
    }
    let focus = null;
    for (const form of all("form[data-button]", old)) {
      // A page can show several requests with the same buttons.
      const same = all(`form[data-button="${CSS.escape(form.dataset.button)}"]`, fresh).find((one) => planOf(one) === planOf(form));
      if (!same) continue;
      for (const field of all("input:not([type=hidden]), button", form)) {
        const twin = same.elements.namedItem(field.name);
        if (!twin) continue;
        if (field.tagName === "INPUT") twin.value = field.value;
        if (field === document.activeElement) focus = twin;
      }
    }
    const told = find("[data-notices]", old);
    const place = find("[data-notices]", fresh);
    // Keep the answer to a click only while the state of the card is the same.
    const state = (root) => find("[data-status]", root)?.textContent;
    if (told && place && !place.hasChildNodes() && state(old) === state(fresh)) place.append(...told.childNodes);
    // If the focused button is gone, move the focus to its card instead of the top of the page.
    if (!focus && old.contains(document.activeElement)) (focus = fresh).tabIndex = -1;
    localise(fresh);
    old.replaceWith(fresh);
    focus?.focus({ preventScroll: focus === fresh });
  };

  // --- Sending a form. Throws an error with the server's explanation if the server refuses the
  // form.
  const post = async (form, submitter) => {
    const body = new URLSearchParams(new FormData(form, submitter));
    const answer = await fetch(form.action, { method: "POST", body, headers: { Accept: "application/json" } });
    if (answer.status === 401) return location.reload();
    if (answer.ok) return answer.json();
    const page = new DOMParser().parseFromString(await answer.text(), "text/html");
    throw new Error(find(".error", page)?.textContent || `The server returned an error (${answer.status}). Try again.`);
  };
  const fault = (error) => {
    const text = error instanceof TypeError ? "The server cannot be reached. Try again in a moment." : error.message;
    const box = document.createElement("div");
    box.className = "notice tone-bad";
    box.textContent = text;
    return box;
  };
  const nextKey = (form) => {
    const bytes = crypto.getRandomValues(new Uint8Array(16));
    form.elements.namedItem("key").value = [...bytes].map((b) => b.toString(16).padStart(2, "0")).join("");
  };

  // --- Another site can open a page under the pointer of somebody who keeps clicking. So buttons
  // that send a form work only after the first second without a click.
  let calm;
  const awaitCalm = () => {
    document.documentElement.classList.add("just-opened");
    clearTimeout(calm);
    calm = setTimeout(() => {
      document.documentElement.classList.remove("just-opened");
      removeEventListener("pointerdown", awaitCalm);
    }, 1000);
  };
  addEventListener("pointerdown", awaitCalm);
  awaitCalm();

  // --- Buttons on cards.
  document.addEventListener("submit", async (event) => {
    const form = event.target;
    if (!form.matches("form.click, form[data-in-place]")) return;
    event.preventDefault();
    if (form.classList.contains("busy")) return;
    form.classList.add("busy");
    const card = form.closest("[data-request], [data-whisper]");
    const isPrivate = card.matches("[data-whisper]");
    const tell = (element) => isPrivate
      ? form.after(...element)
      : find(`[id="${CSS.escape(card.id)}"] [data-notices]`)?.replaceChildren(...element);
    tell([]);
    try {
      const said = await post(form, event.submitter);
      if (said?.location) location.assign(said.location);
      if (said) {
        tell(said.notice ? [parse(said.notice)] : []);
        find(`[id="${CSS.escape(card.id)}"] [data-notices] input[name=why]`)?.focus();
        if (!said.notice) form.closest("details")?.removeAttribute("open");
        if (!said.notice && isPrivate) card.remove(); // The room now shows the result.
      }
      nextKey(form); // The server must not treat the next click as a repetition.
    } catch (error) {
      tell([fault(error)]); // Keep the key: if the server has handled the click, a retry has no effect.
    }
    form.classList.remove("busy");
  });
  const shut = (ask) => { ask.open = false; find("summary", ask).focus(); };
  document.addEventListener("click", (event) => {
    const details = event.target.closest?.("details.ask > summary")?.parentElement;
    // The browser opens the element after this event.
    if (details) setTimeout(() => { if (details.open) find("[data-focus]", details)?.focus(); });
    if (event.target.closest?.("[data-back]")) shut(event.target.closest("details.ask"));
  });
  document.addEventListener("keydown", (event) => {
    const ask = event.key === "Escape" && event.target.closest?.("details.ask[open]");
    if (ask) shut(ask);
  });

  // --- A room grows upwards. When the reader opens an element, scroll so that it keeps its place
  // on the screen.
  document.addEventListener("click", (event) => {
    const opener = event.target.closest?.(".stream summary");
    if (!opener) return;
    const place = () => opener.getBoundingClientRect().top;
    const before = place();
    // The browser opens the element after this event.
    requestAnimationFrame(() => { find(".stream").scrollTop += place() - before; });
  });

  // --- Copying ids. Without https, browsers forbid this, and a click only selects the id (see
  // console.css).
  document.addEventListener("click", async (event) => {
    const id = event.target.closest?.("[data-copy]");
    if (!id || !navigator.clipboard) return;
    await navigator.clipboard.writeText(id.textContent);
    id.dataset.copy = "done";
    setTimeout(() => { id.dataset.copy = ""; }, 1500);
  });

  // --- Sign-in links. They have the token in the URL's fragment, which browsers do not send to
  // servers.
  const signIn = find("form[data-sign-in]");
  const useLink = () => {
    if (!signIn || !location.hash.startsWith("#token=")) return;
    signIn.elements.namedItem("token").value = decodeURIComponent(location.hash.slice(7));
    history.replaceState(null, "", location.pathname + location.search);
    signIn.elements.namedItem("from_link").disabled = false;
    signIn.requestSubmit();
  };
  useLink();
  // If the sign-in page is already open, the browser does not reload it for a sign-in link.
  addEventListener("hashchange", useLink);

  // --- Lists.
  if (list) {
    const update = async () => {
      // Skip the update while the reader selects text.
      if (document.hidden || !getSelection().isCollapsed) return;
      const answer = await fetch(location.href, { signal: AbortSignal.timeout(60_000) });
      if (answer.status === 401) return location.reload();
      if (!answer.ok) return;
      const fresh = find("[data-refresh]", new DOMParser().parseFromString(await answer.text(), "text/html"));
      if (!fresh || fresh.outerHTML === listed) return;
      listed = fresh.outerHTML;
      replace(find("[data-refresh]"), fresh);
    };
    // Wait for each answer, so that a slow server does not get more and more calls.
    const updateLater = () => setTimeout(() => update().then(updateLater, updateLater), list.dataset.refresh * 1000);
    updateLater();
  }

  // --- Tasks for the reader: shows them in the menu, in the title, and as notifications if the
  // reader wants.
  const notifies = () => window.Notification?.permission === "granted" && localStorage.getItem("notify") === "on";
  const offerNotifications = () => {
    const button = find("[data-notify]");
    if (!button || !isSecureContext || !window.Notification || Notification.permission === "denied") return;
    button.hidden = false;
    button.textContent = notifies() ? "Stop notifying me" : "Notify me";
  };
  offerNotifications();
  document.addEventListener("click", async (event) => {
    if (!event.target.closest?.("[data-notify]")) return;
    const on = !notifies() && await Notification.requestPermission() === "granted";
    localStorage.setItem("notify", on ? "on" : "off");
    offerNotifications();
  });
  const notify = (need) => {
    try {
      // The tag prevents a second notification by another tab.
      const shown = new Notification(need.textContent, { tag: need.href, icon: find("link[rel=icon]").href });
      shown.onclick = () => { window.focus(); location.href = need.href; };
    } catch { /* Some phones allow notifications only to installed apps. */ }
  };
  // On phones, the menu is one line that scrolls. Begin at the current page.
  const current = find("#menu nav [aria-current]");
  if (current) current.closest("nav").scrollLeft = current.offsetLeft > 100 ? current.offsetLeft - 60 : 0;
  const showMenu = (fresh) => {
    const old = find("#menu");
    const focused = old.contains(document.activeElement) && document.activeElement.getAttribute("href");
    const here = find("nav [aria-current]", old)?.getAttribute("href");
    const scrolled = find("nav", old).scrollLeft;
    for (const link of all("nav a", fresh)) {
      if (link.getAttribute("href") !== here) continue;
      link.setAttribute("aria-current", "page");
      link.classList.remove("new");
      link.querySelector(".hush")?.remove();
    }
    localise(fresh);
    old.replaceWith(fresh);
    find("nav", fresh).scrollLeft = scrolled;
    if (focused) find(`a[href="${CSS.escape(focused)}"]`, fresh)?.focus();
    offerNotifications();
    const count = Number(fresh.dataset.count);
    document.title = (count ? `(${count}) ` : "") + document.title.replace(/^\(\d+\) /, "");
    const needs = all("[data-need]", fresh);
    const known = localStorage.getItem("needs") || "";
    if (document.hidden && notifies()) needs.filter((need) => !known.includes(need.href)).forEach(notify);
    localStorage.setItem("needs", needs.map((need) => need.href).join(" "));
  };

  // --- Live updates.
  const source = find("[data-events]");
  const messages = find("#messages");
  const buttons = (root) => all(".button", root).map((button) => button.textContent).concat(all("form[data-button]", root).map(planOf)).join();
  const scroller = find(".stream"), unseen = find("[data-unseen]");
  const isAtEnd = () => scroller.scrollTop > -5;
  // True if the page has scrolled to the beginning of a long message, and the reader has not moved.
  let isParked = false;
  for (const name of ["wheel", "touchmove", "pointerdown", "keydown"]) {
    scroller?.addEventListener(name, () => { isParked = false; }, { passive: true });
  }
  scroller?.addEventListener("scroll", () => { if (unseen && isAtEnd()) unseen.hidden = true; });
  unseen?.addEventListener("click", () => { scroller.scrollTop = 0; });
  // Appends a message. If it is longer than the screen, shows its beginning. A reader who has
  // scrolled back stays there, and gets a button that leads to the message.
  const append = (fresh) => {
    const follow = () => {
      if (fresh !== messages.lastElementChild || !isAtEnd() && !isParked) return false;
      isParked = fresh.offsetHeight > scroller.clientHeight;
      if (isParked) fresh.scrollIntoView(); else scroller.scrollTop = 0;
      return true;
    };
    messages.append(fresh);
    if (!follow() && unseen) unseen.hidden = false;
    fresh.addEventListener("chart", follow);
  };
  const upsert = (fresh) => {
    const old = document.getElementById(fresh.id);
    // Ignore clicks briefly if the buttons may have moved, so that the reader hits no wrong one.
    if (!old || buttons(old) !== buttons(fresh)) source?.animate({ pointerEvents: ["none", "none"] }, 700);
    if (old) return replace(old, fresh);
    if (!messages || !fresh.dataset.message) return;
    const id = Number(fresh.dataset.message);
    const shown = all("[data-message]", messages);
    // Skip a message that is older than the first one on this page.
    if (shown.length && id < Number(shown[0].dataset.message) && find("[data-older]")) return;
    localise(fresh);
    find(".welcome")?.remove();
    const next = shown.find((other) => Number(other.dataset.message) > id);
    if (next) return next.before(fresh);
    const line = fresh.hasAttribute("data-mine") && find("[data-line]", fresh)?.textContent;
    const pending = all("[data-pending]", messages);
    const mine = pending.find((other) => find("[data-line]", other).textContent === line);
    if (mine) return mine.replaceWith(fresh);
    if (pending.length) pending[0].before(fresh); else append(fresh);
  };
  if (find("#menu")) {
    let stream = null, seen = source?.dataset.since, timer = 0;
    const light = find("[data-live-state]");
    const show = (state, words) => { if (light) { light.dataset.state = state; light.textContent = words; } };
    const close = () => { clearTimeout(timer); stream?.close(); stream = null; };
    // A stream does not tell why the server has refused it. The page stays, because it can have typed text.
    const checkSignIn = async () => {
      const answer = await fetch("/events", { signal: AbortSignal.timeout(10_000) }).catch(() => null);
      answer?.body?.cancel();
      if (answer?.status !== 401 || find(".signed-out")) return;
      document.body.append(parse(`<p class="error signed-out" role="alert">You are signed out, so this page no longer
        updates. <a href="/sign-in?to=${encodeURIComponent(location.pathname + location.search)}">Sign in again</a></p>`));
    };
    const open = () => {
      close();
      // A hidden page only needs updates of the menu.
      const subject = source && !document.hidden ? `${source.dataset.events}&since=${encodeURIComponent(seen)}` : "/events";
      stream = new EventSource(subject);
      stream.onopen = () => { show("live", "Live"); find(".signed-out")?.remove(); };
      stream.onerror = () => {
        show("lost", "Reconnecting…");
        // Browsers do not reconnect automatically after an error status.
        if (stream?.readyState !== EventSource.CLOSED) return;
        timer = setTimeout(open, 5000);
        show("lost", "Offline, trying again…");
        checkSignIn();
      };
      stream.addEventListener("draw", (event) => {
        if (event.lastEventId) seen = event.lastEventId;
        upsert(parse(JSON.parse(event.data).html));
      });
      stream.addEventListener("menu", (event) => showMenu(parse(JSON.parse(event.data).html)));
    };
    // Hidden tabs close their connections, because browsers allow only few per server. One hidden
    // tab keeps its connection: the one that holds the lock. Without https, there are no locks.
    let leave = null, waits = false;
    // The other hidden tabs connect briefly, to update the number in their title.
    setInterval(() => {
      if (!document.hidden || leave) return;
      open();
      stream.addEventListener("menu", close);
    }, 30000);
    const wait = () => new Promise((done) => {
      waits = false;
      if (!document.hidden) return done();
      leave = done;
      open();
    });
    const updateConnection = () => {
      leave?.();
      leave = null;
      if (!document.hidden) return open();
      close();
      if (!navigator.locks || waits) return;
      waits = true;
      navigator.locks.request("petrel-notifications", wait);
    };
    document.addEventListener("visibilitychange", updateConnection);
    updateConnection();
  }

  // For the other scripts.
  window.petrel = { find, all, parse, localise, post, fault, nextKey, upsert };
})();
