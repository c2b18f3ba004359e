// Uses the REST proxy as a JavaScript application would: fetch for requests, and EventSource for the tail of a topic.
//   node http_proxy.js URL TOPIC
"use strict";
const assert = require("node:assert/strict");
const { EventSource } = require("eventsource");

const [url, topic] = process.argv.slice(2);

async function send(method, to, body, type = "application/vnd.kafka.v2+json") {
  const response = await fetch(to, { method, headers: { "Content-Type": type }, body: body && JSON.stringify(body) });
  const text = await response.text();
  assert.ok(response.ok, `${method} ${to}: ${response.status} ${text}`);
  return text && JSON.parse(text);
}

async function main() {
  const orders = [{ id: 1, note: "Grüße 😀" }, { id: 2, note: "\n\ndata: forged" }, { id: 3, note: "\u2028" }];
  const byId = (a, b) => a.id - b.id;

  // The stream ends after 2 records, so the client must reconnect with Last-Event-ID to get the last one.
  const source = new EventSource(`${url}/topics/${topic}/events?format=json&limit=2`);
  await new Promise((resolve) => (source.onopen = resolve));
  const seen = [];
  const tailed = new Promise((resolve) => {
    source.onmessage = (event) => seen.push(JSON.parse(event.data).value) === orders.length && resolve();
  });
  const records = orders.map((value) => ({ value, partition: value.id % 2 }));
  await send("POST", `${url}/topics/${topic}`, { records }, "application/vnd.kafka.json.v2+json");
  await tailed;
  source.close();
  assert.deepEqual(seen.sort(byId), orders);

  const { base_uri: consumer } = await send("POST", `${url}/consumers/${topic}`, { format: "json", "auto.offset.reset": "earliest" });
  await send("POST", `${consumer}/subscription`, { topics: [topic] });
  const read = [];
  while (read.length < orders.length) read.push(...(await send("GET", `${consumer}/records`)));
  await send("POST", `${consumer}/offsets`);
  await send("DELETE", consumer);
  assert.deepEqual(read.map((record) => record.value).sort(byId), orders);
}

main().catch((error) => {
  console.error(error);
  process.exit(1);
});
