// Requests a URL repeatedly, each time on a new connection, and writes one line per request: its start (wall clock,
// ms), its duration and which Pod responded. It is plain JavaScript because it runs as a Pod's container.
import { appendFileSync } from 'node:fs';
import { get } from 'node:http';

const [, , url, file] = process.argv;
const EVERY_MS = 200;
/** The request timeout, about as long as a user would wait. */
const PATIENCE_MS = 3000;

function ask() {
  const at = Date.now();
  let isOver = false;
  const over = (who) => {
    if (isOver) return;
    isOver = true;
    appendFileSync(file, `${JSON.stringify({ at, ms: Date.now() - at, who })}\n`);
  };
  const request = get(url, { agent: false, signal: AbortSignal.timeout(PATIENCE_MS) }, (response) => {
    let text = '';
    response.on('data', (part) => (text += part));
    response.on('end', () => over(/ on (\w+)/.exec(text)?.[1]));
    response.on('error', () => over());
  });
  request.on('error', () => over());
}

setInterval(ask, EVERY_MS);
process.on('SIGTERM', () => process.exit(0));
