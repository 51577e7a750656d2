/** Starts a real Prometheus on its own port with recorded series, for comparison. */
import { execFileSync, spawn, type ChildProcess } from 'node:child_process';
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { Agent, request } from 'node:http';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { findProgram } from '#src/drivers/system/commands.ts';
import { freePort } from '#test/support/free-port.ts';

const START_MS_MAX = 30_000;

export interface ApiAnswer {
  status: 'success' | 'error';
  errorType?: string;
  error?: string;
  data?: { resultType: string; result: unknown };
}

export interface Prometheus {
  readonly process: ChildProcess;
  readonly directory: string;
  query(path: 'query' | 'query_range', parameters: Record<string, string>): Promise<ApiAnswer>;
  /** Sends a POST request, and throws unless Prometheus accepts it. */
  post(path: string, body: Buffer): Promise<void>;
  close(): Promise<void>;
}

export const hasPrometheus = (): boolean => ['prometheus', 'promtool'].every((name) => findProgram(name) !== undefined);

/** Starts Prometheus with the samples in `text`, which is OpenMetrics with timestamps. */
export async function startPrometheus(text: string, flags: readonly string[] = []): Promise<Prometheus> {
  const directory = mkdtempSync(join(tmpdir(), 'kt-prometheus-'));
  const [metrics, config, data] = ['metrics.txt', 'config.yaml', 'data'].map((name) => join(directory, name));
  writeFileSync(metrics ?? '', text);
  writeFileSync(config ?? '', 'global: {}\n');
  mkdirSync(data ?? '');
  execFileSync('promtool', ['tsdb', 'create-blocks-from', 'openmetrics', '-q', metrics ?? '', data ?? '']);
  const port = await freePort();
  const child = spawn(
    'prometheus',
    [
      `--config.file=${config}`,
      `--storage.tsdb.path=${data}`,
      '--storage.tsdb.retention.time=100y',
      `--web.listen-address=127.0.0.1:${port}`,
      '--log.level=error',
      ...flags,
    ],
    { stdio: 'ignore' },
  );
  const exited = new Promise<void>((resolve) => child.once('exit', () => resolve()));
  const agent = new Agent({ keepAlive: true });
  const close = async (): Promise<void> => {
    agent.destroy();
    child.kill('SIGKILL');
    await exited;
    rmSync(directory, { recursive: true, force: true });
  };
  const ask = (method: 'GET' | 'POST', path: string, sent?: Buffer): Promise<{ status: number; body: string }> =>
    new Promise((resolve, reject) => {
      const asked = request({ host: '127.0.0.1', port, path, agent, method }, (response) => {
        const chunks: Buffer[] = [];
        response.on('data', (chunk: Buffer) => chunks.push(chunk));
        response.on('end', () => resolve({ status: response.statusCode ?? 0, body: Buffer.concat(chunks).toString() }));
      });
      asked.on('error', reject);
      asked.end(sent);
    });
  const deadline = performance.now() + START_MS_MAX;
  for (;;) {
    const ready = await ask('GET', '/-/ready').catch(() => undefined); // The request fails while Prometheus is not listening yet.
    if (ready?.status === 200) break;
    if (performance.now() > deadline || child.exitCode !== null) {
      await close();
      throw new Error('Prometheus did not start');
    }
    await sleep(20);
  }
  return {
    process: child,
    directory,
    close,
    async post(path, body) {
      const answer = await ask('POST', path, body);
      if (answer.status >= 300) throw new Error(`${path}: ${answer.status} ${answer.body}`);
    },
    query: async (path, parameters) =>
      JSON.parse((await ask('GET', `/api/v1/${path}?${new URLSearchParams(parameters).toString()}`)).body) as ApiAnswer,
  };
}
