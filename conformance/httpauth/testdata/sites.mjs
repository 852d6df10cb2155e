// Tries to read a server from another origin, and reports what it has got.
const query = new URLSearchParams(location.search);
document.cookie = "t=secret";

/**
 * @param {string} url
 * @returns {Promise<string>}
 */
async function read(url) {
  const response = await fetch(url).catch(() => undefined);
  return response?.ok ? "read" : "hidden";
}

/**
 * Logs in with nothing but the browser's cookie.
 * @param {string} url
 * @returns {Promise<string>}
 */
function logIn(url) {
  return new Promise((resolve) => {
    const socket = new WebSocket(url);
    socket.binaryType = "arraybuffer";
    socket.addEventListener("open", () => socket.send('CONNECT {"verbose":false}\r\nPING\r\n'));
    socket.addEventListener("message", (event) => new TextDecoder().decode(event.data).includes("PONG") && resolve("admitted"));
    socket.addEventListener("close", () => resolve("refused"));
  });
}

const results = await Promise.all([
  read(`${query.get("monitor")}/connz?auth=1&subs=1`),
  read(`${query.get("monitor")}/healthz`),
  read(`${query.get("api")}/v1/health`),
  logIn(`${query.get("websocket")}`),
]);
await fetch("/report", { method: "POST", body: results.join(" ") });
