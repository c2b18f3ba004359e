// Keeps pages up to date, and lets them be used without a mouse. They are complete without it.
"use strict";

const content = document.getElementById("content");
const trouble = document.getElementById("trouble");
let events = null;
// Content that has come while somebody used the old one.
let newest = null;
// What somebody has typed, by the name of its field.
const typed = new Map();
// Waits before it says that the connection is lost: the browser soon tries again by itself.
let lost = null;

// Somebody who is typing or selecting something must not be interrupted.
function isUsed() {
  const focused = document.activeElement;
  const types = content.contains(focused) && focused.matches("input, select, textarea");
  const selection = document.getSelection();
  return types || (!selection.isCollapsed && content.contains(selection.anchorNode));
}

// Shows newer content. What was open stays open, what was typed stays in its field, and what had the focus keeps it.
function show() {
  if (newest === null || isUsed()) return;
  const open = [...content.querySelectorAll("details[open][id]")].map((details) => details.id);
  const scrolled = [...content.querySelectorAll(".scroll")].map((box) => box.scrollLeft);
  const link = content.contains(document.activeElement) && document.activeElement.getAttribute("href");
  content.innerHTML = newest;
  newest = null;
  open.forEach((id) => document.getElementById(id)?.setAttribute("open", ""));
  typed.forEach((value, name) => {
    const field = content.querySelector(`[name="${CSS.escape(name)}"]`);
    if (field) field.value = value;
  });
  content.querySelectorAll(".scroll").forEach((box, at) => { box.scrollLeft = scrolled[at] ?? 0; });
  if (link) rows().find((row) => row.getAttribute("href") === link)?.focus({ preventScroll: true });
}

content.addEventListener("input", (event) => typed.set(event.target.name, event.target.value));
document.addEventListener("selectionchange", show);
content.addEventListener("focusout", () => setTimeout(show));

function tell(text) {
  trouble.textContent = text;
  trouble.hidden = !text;
}

function connected() {
  clearTimeout(lost);
  lost = null;
  tell("");
}

function follow() {
  if (events || document.hidden || !content.dataset.live) return;
  events = new EventSource(location.href);
  events.addEventListener("content", (event) => { connected(); newest = JSON.parse(event.data); show(); });
  events.addEventListener("trouble", (event) => { connected(); tell(JSON.parse(event.data)); });
  events.addEventListener("open", connected);
  events.addEventListener("error", () => {
    if (events?.readyState === EventSource.CLOSED) return tell("Live updates have stopped: reload the page.");
    lost ??= setTimeout(() => tell("Lost the connection to the node: the data shown may be stale."), 5000);
  });
}

// A browser has few connections to one address: pages in the background need none.
document.addEventListener("visibilitychange", () => {
  if (!document.hidden) return follow();
  events?.close();
  events = null;
  clearTimeout(lost);
  lost = null;
});
if (content.dataset.live) setTimeout(follow, 1000 * content.dataset.live);

// The result of an action is reported once: not after a reload, and not to those with whom the address is shared.
if (document.getElementById("done")) {
  const address = new URL(location.href);
  address.searchParams.delete("done");
  history.replaceState(null, "", address);
}

// The first link of each row of a table.
function rows() {
  return [...content.querySelectorAll("tr")].map((row) => row.querySelector("td a")).filter((link) => link);
}

function step(by) {
  const all = rows();
  const at = all.indexOf(document.activeElement);
  all[at < 0 ? 0 : Math.min(Math.max(at + by, 0), all.length - 1)]?.focus();
}

document.addEventListener("keydown", (event) => {
  if (event.ctrlKey || event.altKey || event.metaKey) return;
  if (event.target.matches("input, select, textarea")) {
    if (event.key === "Escape") event.target.blur();
    return;
  }
  if (/^\d$/.test(event.key)) document.querySelectorAll("nav a")["1234567890".indexOf(event.key)]?.click();
  else if (event.key === "/") document.querySelector("input[type=search]")?.focus();
  else if (event.key === "j") step(1);
  else if (event.key === "k") step(-1);
  else if (event.key === "?") document.getElementById("keys").showModal();
  else return;
  event.preventDefault();
});
