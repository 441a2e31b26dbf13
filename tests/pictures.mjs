// Takes the pictures of the manual in a fresh demo. `./dev pictures` runs it.
// usage: node pictures.mjs DEMO FOLDER, with playwright-core in NODE_PATH

import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempDisposableSync, readFileSync } from "node:fs";
import { createRequire } from "node:module";
import { tmpdir } from "node:os";

const { chromium } = createRequire(import.meta.url)("playwright-core");
const [program, folder] = process.argv.slice(2);
const BASE = "http://127.0.0.1:8429";
const DESKTOP = { width: 1280, height: 900 };
const TALL = { width: 1200, height: 1800 };
const PHONE = { width: 390, height: 844 };

using data = mkdtempDisposableSync(`${tmpdir()}/petrel-pictures-`);
await using demo = startDemo();
await using browser = await chromium.launch({ executablePath: "/usr/bin/chromium" });
await demo.says("Petrel is ready");
const [ann, bob, phone] = [await signIn("ann"), await signIn("bob"), await signIn("bob", PHONE)];

await send('scale deploy/checkout 5 -n shop -c prod-eu --why "sale tonight"');
await card(bob, "Scale Deployment checkout").getByText("Diff and details").click();
await save(bob, "console");
await card(phone, "Scale Deployment checkout").waitFor();
await save(phone, "phone");
await bob.goto(`${BASE}/clusters/prod-eu/shop/Deployment/checkout`);
await save(bob, "workload");

await send('hpa propose deploy/offers -n shop -c prod-eu --why "hourly spikes"');
await bob.setViewportSize(TALL);
await bob.goto(`${BASE}/rooms/ops`);
const plan = card(bob, "by its forecast");
await plan.getByText("Diff and details").click();
await plan.locator("canvas").waitFor();
await save(plan, "plan");

const proposal = card(ann, "Roll back");
await bob.goto(`${BASE}/incidents/${await proposal.locator("article").getAttribute("data-request")}`);
await card(bob, "Roll back").locator("canvas").waitFor();
await save(card(bob, "Roll back"), "incident");

// This comes late, so that the chart has samples from before the change.
await send('set-image deploy/cart cart=registry.shop.example/cart:errors -n shop -c staging --why "a new cache"');
await bob.goto(`${BASE}/requests/${await card(ann, "cart").getAttribute("data-request")}`);
await card(bob, "cart").getByText("was undone").waitFor();
await save(card(bob, "cart"), "verdict");

await bob.setViewportSize(DESKTOP);
// The first visits start the checks of the clusters.
do await bob.goto(BASE);
while (await bob.getByText(/Checking|still loading/).count());
await save(bob, "home");

/** Starts the demo, which ends with the variable that holds it. */
function startDemo() {
  const options = ["--data", data.path, "--listen", new URL(BASE).host, "--trouble-after", "45"];
  const child = spawn(program, options, { stdio: ["ignore", "pipe", "inherit"] });
  const ended = once(child, "exit");
  const failed = ended.then(() => new Error("the demo has ended"));
  let said = "";
  child.stdout.on("data", (text) => (said += text));
  return {
    async says(words) {
      while (!said.includes(words)) {
        const next = await Promise.race([once(child.stdout, "data"), failed]);
        if (next instanceof Error) throw next;
      }
    },
    async [Symbol.asyncDispose]() {
      child.kill("SIGINT");
      await ended;
    },
  };
}

async function signIn(name, viewport = DESKTOP) {
  const page = await browser.newPage({ viewport, locale: "en-GB" });
  page.setDefaultTimeout(180_000);
  const token = readFileSync(`${data.path}/${name}.token`, "utf8").trim();
  await page.goto(`${BASE}/sign-in?to=/rooms/ops`);
  await page.getByLabel("Token").fill(token);
  await page.getByRole("button", { name: "Sign in" }).click();
  await page.locator("#line").waitFor();
  return page;
}

async function send(line) {
  await ann.fill("#line", line);
  await ann.press("#line", "Enter");
}

function card(page, title) {
  return page.locator("article.card", { has: page.getByRole("heading", { name: title }) }).first();
}

/** Saves a page or an element with 128 colours, which makes it less than half as large. */
async function save(part, name) {
  const input = await part.screenshot({ animations: "disabled" });
  execFileSync("pngquant", ["--force", "--nofs", "--strip", "--output", `${folder}/${name}.png`, "128", "-"], { input });
  console.log(`${folder}/${name}.png`);
}
