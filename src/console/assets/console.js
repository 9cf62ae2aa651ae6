// Keeps the page live. The server renders; this only puts in what has changed, so that focus and input stay.
"use strict";
const SILENT_MS = 10000;
// A button that has just appeared under a finger was not read.
const UNREAD_MS = 700;
const main = document.querySelector("main");
const silence = document.getElementById("silence");
const appeared = new WeakMap();
let heard = Date.now();
let connected = 0;
let source;

const keyOf = (node) => node.nodeName + (node.dataset?.key ?? "");

function update(old, fresh) {
  const unused = new Map();
  for (const node of old.childNodes) unused.set(keyOf(node), (unused.get(keyOf(node)) ?? []).concat(node));
  const pairs = [...fresh.childNodes].map((node) => [unused.get(keyOf(node))?.shift(), node]);
  for (const rest of unused.values()) rest.forEach((node) => node.remove());
  pairs.forEach(([kept, node], place) => {
    if (!kept) appeared.set(node, Date.now());
    else if (node.nodeType !== Node.ELEMENT_NODE) {
      if (kept.data !== node.data) kept.data = node.data;
    } else {
      for (const name of new Set([...kept.getAttributeNames(), ...node.getAttributeNames()])) {
        if (name === "open" || kept.getAttribute(name) === node.getAttribute(name)) continue;
        node.hasAttribute(name) ? kept.setAttribute(name, node.getAttribute(name)) : kept.removeAttribute(name);
      }
      update(kept, node);
    }
    if (old.childNodes[place] !== (kept ?? node)) old.insertBefore(kept ?? node, old.childNodes[place] ?? null);
  });
}

function prepare(root) {
  for (const time of root.querySelectorAll("time")) {
    const at = new Date(time.dateTime);
    if (at.getTimezoneOffset() !== 0) time.textContent = `${at.toLocaleTimeString()} (${time.textContent})`;
  }
  // Line breaks between blocks would be matched with each other, and move the blocks.
  for (const block of root.querySelectorAll(".live, section, form, details")) {
    [...block.childNodes].filter((node) => node.data?.trim() === "").forEach((node) => node.remove());
  }
  return root;
}

function connect() {
  source?.close();
  // A browser has six connections to a host, for all its tabs.
  if (document.hidden) return;
  connected = Date.now();
  source = new EventSource(location.pathname + "?live");
  source.onmessage = ({ data }) => {
    heard = Date.now();
    if (data === "same") return;
    update(main, prepare(new DOMParser().parseFromString(data, "text/html").body));
    document.title = `${main.querySelector("h1").textContent} · failoverd`;
  };
}

function tick() {
  const silent = Date.now() - heard;
  silence.hidden = silent < SILENT_MS;
  main.classList.toggle("stale", !silence.hidden);
  if (silence.hidden) return;
  const why = source?.readyState === EventSource.CLOSED ? "Reload the page: you may have to sign in again." : "Reconnecting.";
  silence.textContent = `No news for ${Math.round(silent / 1000)} s. ${why}`;
  if (Date.now() - connected > SILENT_MS) connect();
}

main.addEventListener("submit", (event) => {
  for (let node = event.submitter; node; node = node.parentNode) {
    if (Date.now() - appeared.get(node) < UNREAD_MS) event.preventDefault();
  }
});
// A reload after a button must not press it again.
history.replaceState(null, "", location.pathname);
document.addEventListener("visibilitychange", connect);
setInterval(tick, 500);
prepare(main);
connect();
