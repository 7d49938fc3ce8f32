// Refreshes, live output, confirmations and the steps of bulk actions. Every page also works without this script.
"use strict";

const REFRESH_MS = 5000;
const REFRESH_TIMEOUT_MS = 30000;
const MIN_POLL_MS = 300;
const MAX_POLL_MS = 2000;
const byId = (id) => document.getElementById(id);
const sleep = (ms) => new Promise((resolve) => setTimeout(resolve, ms));

function buttonPlaces() {
  return [...document.querySelectorAll("main button")].map((button) => [button.id, button.getBoundingClientRect().y]).join();
}

function ignoreClicks() {
  document.body.classList.remove("guarded");
  document.body.getAnimations(); // applies the removal, so that the animation starts again
  document.body.classList.add("guarded");
}

async function elementOf(response, id) {
  return new DOMParser().parseFromString(await response.text(), "text/html").getElementById(id);
}

// The output stays in its place, with its scroll position. A refresh has only an empty slot for it.
function replaceAroundOutput(old, fresh) {
  const output = old.querySelector("#output");
  const nodes = [...fresh.childNodes];
  const slot = nodes.findIndex((node) => node.id === "output");
  if (!output || slot < 0) return old.replaceWith(fresh);
  for (const node of [...old.childNodes]) if (node !== output) node.remove();
  output.before(...nodes.slice(0, slot));
  output.after(...nodes.slice(slot + 1));
  old.toggleAttribute("data-live", "live" in fresh.dataset);
}

async function replaceFrom(response, id) {
  const fresh = await elementOf(response, id);
  // 404 is an answer: the job on this page has finished.
  if (!fresh || !(response.ok || response.status === 404)) throw new Error(`status ${response.status}`);
  const focused = byId(id).contains(document.activeElement) && document.activeElement.id;
  const places = buttonPlaces();
  if (!fresh.isEqualNode(byId(id))) replaceAroundOutput(byId(id), fresh);
  if (buttonPlaces() !== places) ignoreClicks();
  if (focused) byId(focused)?.focus({ preventScroll: true });
}

async function load(url, id, signal) {
  const response = await fetch(url, { headers: { "X-Sqlqueue-Refresh": "1" }, signal });
  if (response.redirected) location.replace(response.url); // to a login, or from a page that has become empty
  else await replaceFrom(response, id);
}

function isBeingTyped(input) {
  return input.value !== "" || input === document.activeElement;
}

async function keepFresh() {
  let loadedAt = new Date();
  while ("live" in byId("main").dataset) {
    await sleep(REFRESH_MS);
    if (document.hidden) continue;
    let problem = null;
    if (byId("main").contains(getSelection().anchorNode) && !getSelection().isCollapsed) {
      problem = "it is not refreshed while text is selected";
    } else if ([...byId("main").querySelectorAll(".send input[name=value]")].some(isBeingTyped)) {
      problem = "it is not refreshed while a value is being typed";
    } else {
      await load(location.href, "main", AbortSignal.timeout(REFRESH_TIMEOUT_MS)).catch(() => {
        problem = "refreshing it failed, and is being retried";
      });
    }
    followOutput();
    if (!problem) {
      loadedAt = new Date();
      if (!byId("note")?.matches(":hover")) byId("note")?.remove(); // it may not be true any more
    }
    byId("stale").hidden = !problem;
    byId("stale").textContent = problem && `This page is stale: ${problem}. It was loaded at ${loadedAt.toISOString().slice(11, 19)} UTC.`;
  }
}

function appendOutput(section) {
  const steps = byId("output-steps");
  const candidates = "step" in section.dataset ? [...steps.children] : [steps.lastElementChild];
  const known = candidates.findLast((other) => other && other.dataset.step === section.dataset.step);
  if (!known || known.lastElementChild.dataset.kind === "restart") return steps.append(section);
  for (const block of section.querySelectorAll("samp")) {
    const last = known.lastElementChild;
    const continued = last.dataset.kind === block.dataset.kind && block.dataset.kind;
    if (continued === "text") last.append(block.textContent);
    else if (continued !== "secret") known.append(block);
  }
}

// Returns whether there was news.
async function pollOutput(output) {
  const response = await fetch(output.dataset.next, { headers: { "X-Sqlqueue-Refresh": "1" }, signal: AbortSignal.timeout(REFRESH_TIMEOUT_MS) });
  if (response.status === 404) delete output.dataset.live;
  const fresh = response.ok && await elementOf(response, "output");
  if (!fresh || !output.isConnected) return false;
  const hasNews = fresh.dataset.next !== output.dataset.next;
  if ("addition" in fresh.dataset) [...fresh.querySelector("#output-steps").children].forEach(appendOutput);
  else output.replaceChildren(...fresh.childNodes);
  output.dataset.next = fresh.dataset.next;
  output.toggleAttribute("data-live", "live" in fresh.dataset);
  return hasNews;
}

let isFollowing = false;

async function followOutput() {
  if (isFollowing) return;
  isFollowing = true;
  let pause = MIN_POLL_MS;
  // A failed job may be retried before the rest of the page has seen its end.
  while (byId("output") && ("live" in byId("output").dataset || "live" in byId("main").dataset)) {
    const hasNews = !document.hidden && await pollOutput(byId("output")).catch(() => false); // `keepFresh` reports an outage
    pause = hasNews ? MIN_POLL_MS : Math.min(pause * 1.3, MAX_POLL_MS);
    await sleep(pause);
  }
  isFollowing = false;
}

async function runBulkAction() {
  window.onbeforeunload = (event) => event.preventDefault();
  try {
    do {
      const form = byId("bulk");
      byId("proceed").disabled = byId("interrupted").hidden = true;
      const body = new URLSearchParams(new FormData(form));
      const response = await fetch(form.action, { method: "POST", body, headers: { "X-Sqlqueue-Refresh": "1" } });
      if (response.redirected) {
        window.onbeforeunload = null;
        location.replace(response.url);
        return;
      }
      await replaceFrom(response, "main");
    } while ("continue" in byId("bulk").dataset);
  } catch {
    byId("proceed").disabled = byId("interrupted").hidden = false;
    byId("bulk").elements.token.value += "-"; // the step may have arrived, and "Continue" is no accidental repeat
  }
  window.onbeforeunload = null;
}

function showSelection(event) {
  const all = byId("select-all");
  if (!all) return;
  const boxes = [...document.querySelectorAll("input[form=selected]")];
  if (event.target === all) for (const box of boxes) box.checked = all.checked;
  all.hidden = false;
  all.checked = boxes.every((box) => box.checked);
  for (const button of byId("selected").querySelectorAll("button")) button.disabled = !boxes.some((box) => box.checked);
}

window.addEventListener("pageshow", showSelection);
document.addEventListener("change", showSelection);
document.addEventListener("click", (event) => {
  if (event.target === byId("leave")) window.onbeforeunload = null;
});
document.addEventListener("submit", (event) => {
  const question = event.target.id !== "confirm" && event.target.elements.question?.value;
  if (event.target === byId("bulk")) {
    event.preventDefault();
    runBulkAction();
  } else if (question && !confirm(question)) {
    event.preventDefault();
  } else if (event.target.method === "post") {
    if (question) event.target.append(Object.assign(document.createElement("input"), { type: "hidden", name: "confirmed", value: "yes" }));
    ignoreClicks();
  }
});
if (byId("tabs")?.dataset.load) load(byId("tabs").dataset.load, "tabs").catch(() => {}); // the tabs then stay without counts
if (document.querySelector("[data-continue]")) runBulkAction(); // confirmed before this script had loaded
keepFresh();
followOutput();
