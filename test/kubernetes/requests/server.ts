/** Sends a request, or runs kubectl, as the administrator of a kubeconfig. */
import { execFileSync, spawn } from 'node:child_process';
import https from 'node:https';
import { resolve } from 'node:path';
import type { Answer, Json } from './case.ts';

const REQUEST_TIMEOUT_MS = 30_000;

export interface Server {
  name: string;
  kubeconfig: string;
  url: URL;
  agent: https.Agent;
  token?: string;
}

export interface Request {
  method: string;
  path: string;
  headers?: Record<string, string>;
  body?: string | Buffer;
}

export function connect(name: string, kubeconfig: string): Server {
  const view = ['--kubeconfig', kubeconfig, 'config', 'view', '--raw', '--flatten', '--minify', '-o', 'json'];
  const config = JSON.parse(execFileSync('kubectl', view, { encoding: 'utf8' }));
  const { cluster } = config.clusters[0];
  const { user } = config.users[0];
  const bytes = (text?: string) => (text ? Buffer.from(text, 'base64') : undefined);
  const agent = new https.Agent({
    keepAlive: true,
    ca: bytes(cluster['certificate-authority-data']),
    cert: bytes(user['client-certificate-data']),
    key: bytes(user['client-key-data']),
  });
  return { name, kubeconfig: resolve(kubeconfig), url: new URL(cluster.server), agent, token: user.token };
}

/** Sends a request. The promise never rejects: a missing response is returned with status 0. */
export function send(to: Server, { method, path, headers = {}, body }: Request): Promise<Answer> {
  return new Promise((done) => {
    // Without Content-Length, Node sends a DELETE body in a way that the server reads as the next request.
    const length = body === undefined ? {} : { 'content-length': Buffer.byteLength(body) };
    const request = https.request({
      host: to.url.hostname,
      port: to.url.port,
      agent: to.agent,
      method,
      path,
      timeout: REQUEST_TIMEOUT_MS,
      headers: { ...(to.token && { authorization: `Bearer ${to.token}` }), ...length, ...headers },
    });
    const failed = (error: NodeJS.ErrnoException): void =>
      done({ status: 0, headers: {}, body: `no answer: ${error.code ?? error.message}` });
    request.on('error', failed);
    request.on('timeout', () => request.destroy(new Error('timeout')));
    request.on('response', (response) => {
      const chunks: Buffer[] = [];
      response.on('error', failed);
      response.on('data', (chunk: Buffer) => chunks.push(chunk));
      response.on('end', () =>
        done({
          status: response.statusCode ?? 0,
          headers: response.headers,
          body: parsed(Buffer.concat(chunks).toString()),
        }),
      );
    });
    request.end(body);
  });
}

/** Parses a response body as an object or as watch events, or returns it as text. */
export function parsed(text: string): Json {
  if (!/^\s*[{[]/.test(text)) return text;
  try {
    const value = JSON.parse(text);
    return value.type && value.object && !value.kind ? [value] : value;
  } catch {
    try {
      return text
        .trim()
        .split('\n')
        .map((line) => JSON.parse(line));
    } catch {
      return text;
    }
  }
}

export function kubectl(
  to: Server,
  { namespace, args, input }: { namespace: string; args: string; input?: string },
): Promise<Answer> {
  return new Promise((done) => {
    const words = (args.match(/'[^']*'|\S+/g) ?? []).map((word) => word.replace(/^'(.*)'$/s, '$1'));
    const run = spawn('kubectl', ['--kubeconfig', to.kubeconfig, '-n', namespace, ...words], {
      timeout: REQUEST_TIMEOUT_MS,
    });
    let output = '';
    let errors = '';
    run.stdout.on('data', (chunk) => (output += chunk));
    run.stderr.on('data', (chunk) => (errors += chunk));
    run.on('close', (code) =>
      done({ status: code ?? 1, headers: {}, body: { output: lines(output), errors: lines(errors) } }),
    );
    run.stdin.on('error', () => undefined); // kubectl may exit before it has read all of its input.
    run.stdin.end(input);
  });
}

const lines = (text: string): string[] =>
  text
    .split('\n')
    .map((line) => line.replace(/ {2,}/g, '  ').trimEnd())
    .filter((line) => line !== '');
