// Publishes the numbers from 1 on with fetch, and follows them with an EventSource. It reports each event to the test, whose
// answer tells when to stop publishing.
const api = new URLSearchParams(location.search).get("api");
const login = { Authorization: "Bearer secret" };
document.cookie = "t=secret";

let reports = Promise.resolve();
let enough = false;

/** @param {string} line */
function report(line) {
  reports = reports.then(async () => {
    const response = await fetch("/report", { method: "POST", body: line });
    enough ||= (await response.text()) === "enough";
    return undefined;
  });
}

/**
 * Stores a message, however many attempts that takes.
 * @param {string} text
 * @returns {Promise<void>}
 */
async function store(text) {
  const headers = { ...login, "Idempotency-Key": text };
  const response = await fetch(`${api}/v1/nats/subjects/s.1`, { method: "POST", body: text, headers }).catch(() => undefined);
  if (!response?.ok) {
    await new Promise((resolve) => setTimeout(resolve, 50));
    await store(text);
  }
}

/**
 * @param {number} n
 * @returns {Promise<void>}
 */
async function storeFrom(n) {
  await store(String(n));
  return enough ? store("end") : storeFrom(n + 1);
}

const written = await fetch(`${api}/v1/kv/b/k`, { method: "PUT", body: "v", headers: { ...login, "If-None-Match": "*" } });
report(`revision ${written.headers.get("ETag")?.split("-")[0]}"`);

const source = new EventSource(`${api}/v1/streams/S/messages?format=text&from=first`, { withCredentials: true });
source.addEventListener("msg", (event) => report(event.data));
source.addEventListener("gap", (event) => report(`gap ${event.data}`));
source.addEventListener("error", () => source.readyState === EventSource.CLOSED && report("given up"));
await storeFrom(1);
