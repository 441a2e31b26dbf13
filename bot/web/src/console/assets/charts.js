// Draws the charts of a page with uPlot, in the reader's time zone. Without scripts, they are pictures.
"use strict";
(() => {
  const HEIGHT = 220;
  const COLOURS = { load: "--ink-soft", ahead: "--working", low: "--working", high: "--working", capacity: "--bad", plan: "--good" };
  const colour = (name) => getComputedStyle(document.documentElement).getPropertyValue(name).trim();
  const isBound = (line) => line.role === "low" || line.role === "high";

  const digits = new Intl.NumberFormat([], { maximumSignificantDigits: 3 });
  const amount = (value, isBytes) => {
    if (value == null) return "–";
    const [base, units] = isBytes ? [1024, [" B", " KiB", " MiB", " GiB", " TiB", " PiB"]] : [1000, ["", "k", "M", "G"]];
    const power = Math.max(0, Math.min(units.length - 1, Math.floor(Math.log(Math.abs(value) || 1) / Math.log(base))));
    return digits.format(value / base ** power) + units[power];
  };
  const DAY = { day: "numeric", month: "short" };
  const CLOCK = { hour: "2-digit", minute: "2-digit" };
  const time = (seconds, parts) => new Date(seconds * 1000).toLocaleString([], parts);
  const tick = (seconds) => {
    const at = new Date(seconds * 1000);
    if (at.getSeconds()) return ""; // It would repeat its minute.
    return time(seconds, at.getHours() || at.getMinutes() ? CLOCK : DAY);
  };

  // Returns the highest point of the forecast, or else of the load.
  const peakOf = ({ times, lines }) => {
    const line = lines.find((one) => one.role === "ahead") ?? lines[0];
    const place = line.values.reduce((best, value, at) => (value != null && (best < 0 || value > line.values[best]) ? at : best), -1);
    return place < 0 ? null : { at: times[place], value: line.values[place], role: line.role };
  };

  const markPeak = ({ ctx, valToPos }, peak) => {
    ctx.save();
    ctx.fillStyle = colour(COLOURS[peak.role]);
    ctx.beginPath();
    ctx.arc(valToPos(peak.at, "x", true), valToPos(peak.value, "y", true), 4 * devicePixelRatio, 0, 2 * Math.PI);
    ctx.fill();
    ctx.restore();
  };

  // Draws a vertical line, such as the time of a detection. It can be later than the last sample.
  const markTime = (plot, [label, at]) => {
    const { ctx, bbox: { left, top, width, height } } = plot;
    const x = Math.min(plot.valToPos(at, "x", true), left + width), gap = 4 * devicePixelRatio;
    if (x < left) return;
    ctx.save();
    ctx.strokeStyle = ctx.fillStyle = colour("--ink-soft");
    ctx.lineWidth = devicePixelRatio;
    ctx.setLineDash([gap / 2, gap]);
    ctx.stroke(new Path2D(`M${x} ${top}v${height}`));
    Object.assign(ctx, { textAlign: "center", textBaseline: "bottom" });
    ctx.fillText(label, x, top - gap);
    ctx.restore();
  };

  const draw = (figure, data) => {
    const { title, times, lines, mark, is_bytes: isBytes } = data;
    const peak = peakOf(data);
    const caption = figure.querySelector("figcaption");
    figure.setAttribute("aria-description", caption.textContent);
    caption.textContent = title;
    if (peak) {
      const words = document.createElement("span");
      words.textContent = `● peak ${amount(peak.value, isBytes)}, ${time(peak.at, { ...DAY, ...CLOCK })}`;
      caption.append(" ", words);
    }
    const axis = { stroke: () => colour("--ink-soft"), font: "13px system-ui, sans-serif", ticks: { show: false } };
    const bounds = ["high", "low"].map((role) => lines.findIndex((line) => line.role === role) + 1);
    const plot = new uPlot({
      width: figure.clientWidth,
      height: HEIGHT,
      padding: [mark ? 24 : 10, 34, 0, 0],
      cursor: { y: false, drag: { x: false, y: false } },
      scales: { y: { range: (_, least, most) => [Math.min(0, least ?? 0), most > 0 ? 1.1 * most : 1] } },
      axes: [
        { ...axis, size: 30, space: 80, grid: { show: false }, values: (_, all) => all.map(tick) },
        {
          ...axis,
          size: isBytes ? 72 : 52,
          grid: { stroke: () => colour("--edge"), width: 1 },
          values: (_, all) => all.map((value) => amount(value, isBytes)),
          ...(isBytes && { incrs: Array.from({ length: 60 }, (_, power) => 2 ** power) }),
        },
      ],
      series: [
        { label: "time", value: (_, at) => (at == null ? "–" : time(at, { ...DAY, ...CLOCK })) },
        ...lines.map((line) => ({
          label: line.label,
          stroke: () => colour(COLOURS[line.role]),
          width: isBound(line) ? 0.5 : times.length > figure.clientWidth ? 1 : 2,
          dash: line.role === "capacity" ? [6, 4] : undefined,
          points: { show: false },
          value: (_, value) => amount(value, isBytes),
        })),
      ],
      bands: bounds[0] ? [{ series: bounds, fill: () => `${colour("--working")}30` }] : [],
      hooks: { draw: [(chart) => peak && markPeak(chart, peak), (chart) => mark && markTime(chart, mark)] },
    }, [times, ...lines.map((line) => line.values)], figure);
    new ResizeObserver(() => plot.setSize({ width: figure.clientWidth, height: HEIGHT })).observe(figure);
    matchMedia("(prefers-color-scheme: dark)").addEventListener("change", () => plot.redraw(true, true));
    // A finger has no pointer, so a touch shows the values.
    const touch = ({ touches: [finger] }) => plot.setCursor({ left: finger.clientX - plot.over.getBoundingClientRect().left, top: 1 });
    for (const event of ["touchstart", "touchmove"]) plot.over.addEventListener(event, touch, { passive: true });
  };

  const unescape = (xml) => xml.replaceAll("&lt;", "<").replaceAll("&gt;", ">").replaceAll("&amp;", "&");
  // The picture of a card has its numbers as metadata.
  const read = async (answer) => {
    if (answer.headers.get("content-type") !== "image/svg+xml") return answer.json();
    return JSON.parse(unescape((await answer.text()).match(/<metadata>(.*)<\/metadata>/s)?.[1] ?? "null"));
  };

  const load = async (figure) => {
    const caption = figure.querySelector("figcaption");
    try {
      const answer = await fetch(figure.dataset.chart, { headers: { accept: "application/json" } });
      const data = answer.status === 404 ? { note: "This chart no longer exists." } : await read(answer);
      if (!data) caption.replaceWith(Object.assign(new Image(), { className: "picture", src: answer.url, alt: caption.textContent }));
      else if (data.note) caption.textContent = data.note;
      else draw(figure, data);
    } catch {
      caption.textContent = "This chart did not load. Reload the page.";
    }
    figure.setAttribute("aria-busy", "false");
    figure.dispatchEvent(new Event("chart", { bubbles: true }));
  };

  // Each chart costs a query, so it loads only when it comes near the screen.
  const watcher = new IntersectionObserver((entries) => {
    for (const { target } of entries.filter((entry) => entry.isIntersecting)) {
      watcher.unobserve(target);
      load(target);
    }
  }, { rootMargin: "600px" });
  const watchNew = () => {
    for (const figure of document.querySelectorAll("figure[data-chart]:not([aria-busy])")) {
      figure.setAttribute("aria-busy", "true");
      watcher.observe(figure);
    }
  };
  watchNew();
  new MutationObserver(watchNew).observe(document.body, { childList: true, subtree: true });
})();
