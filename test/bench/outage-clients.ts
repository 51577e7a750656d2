/**
 * The clients of `npm run bench -- outage`, in a process outside of all machines. One inserts numbered rows into PostgreSQL; two fetch
 * pages, over kept connections and over a new one each time. None repeats a request, so every failure counts. Pages are asked for at a
 * fixed rate, as visitors arrive: a client that waited for each answer would sit out an outage in a single request.
 *
 *   node outage-clients.ts DATABASE_HOST:PORT SITE_HOST      prints `ready` when all work, and on SIGTERM a report as JSON
 */
import { once } from 'node:events';
import { Agent, get } from 'node:http';
import { connect, type Socket } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';

export interface ClientsReport {
  /** The longest time between two acknowledged writes. */
  databaseAwayMs: number;
  writes: number;
  /** The number of acknowledged rows that are missing from the table at the end. */
  lostWrites: number;
  pages: number;
  /** The number of failed page requests, keyed by reason. */
  failedPages: Record<string, number>;
  slowestPageMs: number;
  /** The longest time in which no page arrived over a new connection. */
  siteAwayMs: number;
  /** The time between the starts of the first and the last request that failed or took more than `SLOW_MS`. */
  disturbedMs: number;
}

const PAUSE_MS = 20;
const PAGE_EVERY_MS = 50;
const SLOW_MS = 1000;
const CONNECT_MS = 1000;
/** The response timeout. A dead machine closes no connection, so the client has to time out. */
const ANSWER_MS = 5000;
const PROTOCOL_3 = 196_608;

const [database = '', site = ''] = process.argv.slice(2);
const report: ClientsReport = {
  databaseAwayMs: 0,
  writes: 0,
  lostWrites: 0,
  pages: 0,
  failedPages: {},
  slowestPageMs: 0,
  siteAwayMs: 0,
  disturbedMs: 0,
};
let isEnding = false;
const disturbedAtMs: number[] = [];

/** A session in PostgreSQL's simple query protocol, with a server that trusts its clients. */
class Session {
  readonly #socket: Socket;
  readonly #chunks: AsyncIterator<Buffer>;
  #bytes = Buffer.alloc(0);

  private constructor(socket: Socket) {
    this.#socket = socket;
    this.#chunks = socket[Symbol.asyncIterator]();
  }

  static async open(): Promise<Session> {
    const [host = '', port] = database.split(':');
    const socket = connect({ host, port: Number(port), noDelay: true, timeout: CONNECT_MS });
    socket.on('timeout', () => socket.destroy(new Error('no answer')));
    await once(socket, 'connect');
    socket.setTimeout(ANSWER_MS);
    const session = new Session(socket);
    const version = Buffer.alloc(4);
    version.writeInt32BE(PROTOCOL_3);
    await session.#exchange('', Buffer.concat([version, Buffer.from('user\0postgres\0\0')]));
    return session;
  }

  /** Runs a query, and returns the first value of the last row, if there is one. */
  async query(text: string): Promise<string | undefined> {
    return await this.#exchange('Q', Buffer.from(`${text}\0`));
  }

  close(): void {
    this.#socket.destroy();
  }

  async #exchange(type: string, body: Buffer): Promise<string | undefined> {
    const length = Buffer.alloc(4);
    length.writeInt32BE(4 + body.length);
    this.#socket.write(Buffer.concat([Buffer.from(type), length, body]));
    let value: string | undefined;
    for (;;) {
      const message = await this.#read();
      const kind = String.fromCharCode(message[0]!);
      if (kind === 'Z') return value;
      if (kind === 'D') value = message.toString('utf8', 11, 11 + message.readInt32BE(7));
      if (kind !== 'E') continue;
      this.close();
      throw new Error(message.toString('utf8', 5).replaceAll('\0', ' '));
    }
  }

  async #read(): Promise<Buffer> {
    while (this.#bytes.length < 5 || this.#bytes.length < 1 + this.#bytes.readInt32BE(1)) {
      const chunk = await this.#chunks.next();
      if (chunk.done === true) throw new Error('the connection has closed');
      this.#bytes = Buffer.concat([this.#bytes, chunk.value]);
    }
    const message = this.#bytes.subarray(0, 1 + this.#bytes.readInt32BE(1));
    this.#bytes = this.#bytes.subarray(message.length);
    return message;
  }
}

async function writeRows(began: () => void): Promise<void> {
  const table = `rows_${process.pid}`;
  const acknowledged: number[] = [];
  let session: Session | undefined;
  let lastMs: number | undefined;
  for (let id = 1; ; id += 1) {
    try {
      session ??= await Session.open();
      if (lastMs === undefined) await session.query(`create table if not exists ${table} (id int primary key)`);
      await session.query(`insert into ${table} values (${id})`);
      acknowledged.push(id);
      report.databaseAwayMs = Math.max(report.databaseAwayMs, performance.now() - (lastMs ?? Infinity));
      lastMs = performance.now();
      began();
      if (isEnding) {
        const found = await session.query(`select count(*) from ${table} where id = any('{${acknowledged.join()}}')`);
        report.writes = acknowledged.length;
        report.lostWrites = acknowledged.length - Number(found);
        return;
      }
    } catch {
      // The database is unreachable, which shows up as the time until the next acknowledgement.
      session?.close();
      session = undefined;
      await sleep(5 * PAUSE_MS);
    }
    await sleep(PAUSE_MS);
  }
}

/** Fetches the page, and returns the reason if that fails. */
async function fetchPage(agent: Agent): Promise<string | undefined> {
  return await new Promise((resolve) => {
    const failed = (error: NodeJS.ErrnoException): void =>
      resolve(error.name === 'AbortError' ? 'timeout' : error.code);
    get({ host: site, agent, signal: AbortSignal.timeout(ANSWER_MS) }, (response) => {
      response.on('end', () => resolve(response.statusCode === 200 ? undefined : `status ${response.statusCode}`));
      response.on('error', failed).resume();
    }).on('error', failed);
  });
}

async function fetchPages({ keepAlive }: { keepAlive: boolean }, began: () => void): Promise<void> {
  const agent = new Agent({ keepAlive });
  while ((await fetchPage(agent)) !== undefined) await sleep(5 * PAUSE_MS);
  began();
  let servedMs = performance.now();
  const visit = async (): Promise<void> => {
    const beganMs = performance.now();
    const failure = await fetchPage(agent);
    const nowMs = performance.now();
    report.pages += 1;
    report.slowestPageMs = Math.max(report.slowestPageMs, nowMs - beganMs);
    if (!keepAlive) report.siteAwayMs = Math.max(report.siteAwayMs, nowMs - servedMs);
    if (failure !== undefined || nowMs - beganMs > SLOW_MS) disturbedAtMs.push(beganMs);
    if (failure === undefined) servedMs = nowMs;
    else report.failedPages[failure] = (report.failedPages[failure] ?? 0) + 1;
  };
  const visits: Promise<void>[] = [];
  for (;;) {
    if (isEnding) break;
    visits.push(visit());
    await sleep(PAGE_EVERY_MS);
  }
  await Promise.all(visits);
}

process.once('SIGTERM', () => (isEnding = true));
const starts = Array.from({ length: 3 }, () => Promise.withResolvers<void>());
void Promise.all(starts.map(({ promise }) => promise)).then(() => console.log('ready'));
await Promise.all([
  writeRows(starts[0]!.resolve),
  fetchPages({ keepAlive: true }, starts[1]!.resolve),
  fetchPages({ keepAlive: false }, starts[2]!.resolve),
]);
if (disturbedAtMs.length > 0) report.disturbedMs = Math.max(...disturbedAtMs) - Math.min(...disturbedAtMs);
console.log(JSON.stringify(report));
process.exit(0);
