// Keeps the page live. The server sends the page once and then only what has changed. The changes are merged into the
// document, so that focus, typed text and open details stay.
"use strict";
const SILENT_MS = 10000;
// A button that has just appeared under a finger was not read.
const UNREAD_MS = 700;
const TYPING_MS = 250;
const main = document.querySelector("main");
const silence = document.getElementById("silence");
const appeared = new WeakMap();
let lastMessage = Date.now();
let connected = 0;
let source;
let typing;

const keyOf = (node) => node.nodeName + (node.dataset?.key ?? "");

function merge(old, fresh) {
  const unused = new Map();
  for (const node of [...old.childNodes].reverse()) {
    if (!unused.get(keyOf(node))?.push(node)) unused.set(keyOf(node), [node]);
  }
  const pairs = [...fresh.childNodes].map((node) => [unused.get(keyOf(node))?.pop(), node]);
  for (const rest of unused.values()) rest.forEach((node) => node.remove());
  let next = old.firstChild;
  for (const [kept, node] of pairs) {
    if (!kept) appeared.set(node, Date.now());
    else if (node.nodeType !== Node.ELEMENT_NODE) {
      if (kept.data !== node.data) kept.data = node.data;
    } else if (!kept.isEqualNode(node)) {
      for (const name of new Set([...kept.getAttributeNames(), ...node.getAttributeNames()])) {
        if (name === "open" || kept.getAttribute(name) === node.getAttribute(name)) continue;
        if (node.hasAttribute(name)) kept.setAttribute(name, node.getAttribute(name));
        else kept.removeAttribute(name);
      }
      merge(kept, node);
    }
    if (next === kept) next = kept.nextSibling;
    else old.insertBefore(kept ?? node, next);
  }
}

function prepare(root) {
  for (const time of root.querySelectorAll("time")) {
    const at = new Date(time.dateTime);
    if (at.getTimezoneOffset() !== 0) time.title = `${at.toLocaleTimeString()} in your time zone`;
  }
  // Line breaks between blocks would be matched with each other, and move the blocks.
  for (const block of root.querySelectorAll("div, section, form, details, ol, tbody")) {
    [...block.childNodes].filter((node) => node.data?.trim() === "").forEach((node) => node.remove());
  }
  return root;
}

/** Shows new HTML. A tile that has changed its region slides over. */
function show(html) {
  const tiles = () => [...main.querySelectorAll("a.tile")];
  const before = new Map(tiles().map((tile) => [tile.dataset.key, [tile, tile.getBoundingClientRect()]]));
  const stage = () => [".live.outage", ".question button", "[data-key=choice]"].map((part) => Boolean(main.querySelector(part))).join();
  const earlier = stage();
  merge(main, prepare(new DOMParser().parseFromString(html, "text/html").body));
  // The reply to a button is out of date once an outage or a question has begun or ended.
  if (stage() !== earlier) document.getElementById("said")?.remove();
  document.title = `${main.querySelector("h1")?.textContent} · failoverd`;
  if (matchMedia("(prefers-reduced-motion)").matches) return;
  for (const tile of tiles()) {
    const [former, from] = before.get(tile.dataset.key) ?? [tile];
    if (former === tile) continue;
    const to = tile.getBoundingClientRect();
    tile.animate({ translate: [`${from.x - to.x}px ${from.y - to.y}px`, "0 0"] }, { duration: 700, easing: "ease-in-out" });
  }
}

function connect() {
  source?.close();
  // A browser has six connections to a host, for all its tabs.
  if (document.hidden) return;
  connected = Date.now();
  source = new EventSource(`${location.pathname}?live${location.search.replace("?", "&")}`);
  let html = "";
  source.onmessage = ({ data }) => {
    lastMessage = Date.now();
    if (data !== "same") show((html = data));
  };
  // A patch lists new text, and [start, length] of runs of the previous page, which is split after each ">".
  source.addEventListener("patch", ({ data }) => {
    lastMessage = Date.now();
    const tokens = html.match(/[^>]*>|[^>]+/g);
    const expand = (part) => (Array.isArray(part) ? tokens.slice(part[0], part[0] + part[1]).join("") : part);
    show((html = JSON.parse(data).map(expand).join("")));
  });
}

function tick() {
  const silent = Date.now() - lastMessage;
  silence.hidden = silent < SILENT_MS;
  main.classList.toggle("stale", !silence.hidden);
  if (silence.hidden) return;
  const advice = source?.readyState === EventSource.CLOSED ? "Reload the page: you may have to sign in again." : "Reconnecting.";
  silence.textContent = `No news for ${Math.round(silent / 1000)} s. ${advice}`;
  if (Date.now() - connected > SILENT_MS) connect();
}

main.addEventListener("submit", (event) => {
  for (let node = event.submitter; node; node = node.parentNode) {
    if (Date.now() - appeared.get(node) < UNREAD_MS) event.preventDefault();
  }
});
main.addEventListener("input", ({ target }) => {
  if (target.id !== "filter") return;
  clearTimeout(typing);
  typing = setTimeout(() => {
    history.replaceState(null, "", target.value ? `?${new URLSearchParams({ q: target.value })}` : location.pathname);
    connect();
  }, TYPING_MS);
});
// A reload after a button must not press it again.
history.replaceState(null, "", location.href);
document.addEventListener("visibilitychange", connect);
setInterval(tick, 500);
prepare(main);
connect();
