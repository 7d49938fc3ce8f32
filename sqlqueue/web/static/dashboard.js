// Refreshes, confirmations and the steps of bulk actions. Every page also works without this script.
"use strict";

const REFRESH_MS = 5000;
const REFRESH_TIMEOUT_MS = 30000;
const byId = (id) => document.getElementById(id);

async function replaceFrom(response, id) {
  const fresh = new DOMParser().parseFromString(await response.text(), "text/html").getElementById(id);
  // 404 is an answer: the job on this page has finished.
  if (!fresh || !(response.ok || response.status === 404)) throw new Error(`status ${response.status}`);
  const focused = byId(id).contains(document.activeElement) && document.activeElement.id;
  if (!fresh.isEqualNode(byId(id))) byId(id).replaceWith(fresh);
  if (focused) byId(focused)?.focus({ preventScroll: true });
}

async function load(url, id, signal) {
  await replaceFrom(await fetch(url, { headers: { "X-Sqlqueue-Refresh": "1" }, signal }), id);
}

function isBeingTyped(input) {
  return input.value !== "" || input === document.activeElement;
}

async function keepFresh() {
  let loadedAt = new Date();
  while ("live" in byId("main").dataset) {
    await new Promise((resolve) => setTimeout(resolve, REFRESH_MS));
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
    if (!problem) loadedAt = new Date();
    byId("stale").hidden = !problem;
    byId("stale").textContent = problem && `This page is stale: ${problem}. It was loaded at ${loadedAt.toISOString().slice(11, 19)} UTC.`;
  }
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
  const question = event.target.dataset.confirm;
  if (event.target === byId("bulk")) {
    event.preventDefault();
    runBulkAction();
  } else if (question && !confirm(question)) {
    event.preventDefault();
  }
});
if (byId("tabs")?.dataset.load) load(byId("tabs").dataset.load, "tabs").catch(() => {}); // the tabs then stay without counts
if (document.querySelector("[data-continue]")) runBulkAction(); // confirmed before this script had loaded
keepFresh();
