/**
 * The API server as one controller instance sees it: an HTTPS proxy that lets the experiment's `ControllerRequestGate` decide about each
 * request and watch event. The proxy runs in the `kontiki lab` process, so nodes contain no code that could enable
 * these faults.
 */
import { once } from 'node:events';
import type { IncomingMessage, OutgoingHttpHeaders, ServerResponse } from 'node:http';
import { createServer } from 'node:https';
import type { AddressInfo } from 'node:net';
import type { Duplex } from 'node:stream';
import { buffer } from 'node:stream/consumers';
import { pipeline } from 'node:stream/promises';
import type { KubeObject } from '#src/api/object.ts';
import { decodeProtobuf, isProtobufEnvelope } from '#src/api/protobuf.ts';
import { errorMessageOf } from '#src/base/errors.ts';
import type { ControllerRequestGate } from '#src/lab/controllers/stage.ts';
import { API_BODY_BYTES_MAX, parseYamlBody } from '#src/server/apiserver/body.ts';
import { type RequestInfo, requestInfoOf } from '#src/server/apiserver/request-info.ts';
import { parseRequestTarget } from '#src/server/apiserver/request-path.ts';
import {
  type LabApiConnection,
  type LabApiRequest,
  type LabObjectList,
  type LabWatchEvent,
  listItemsWithKind,
  readWatchLines,
} from '../api-connection.ts';
import type { LoadCompensatedClock } from './stage-time.ts';

const WRITES = new Set(['create', 'update', 'patch', 'delete', 'deletecollection']);
/** API groups whose requests are read-only queries, although they are sent as writes. */
const REVIEW_GROUPS = new Set(['authentication.k8s.io', 'authorization.k8s.io']);

export interface LabApiProxySetup {
  gate: ControllerRequestGate;
  upstream: LabApiConnection;
  clock: Pick<LoadCompensatedClock, 'awaitResponse'>;
  host: string;
  tls: { cert: string; key: string };
  /**
   * The token that requests must carry, because `upstream` has administrator credentials. If absent, the API server
   * checks each request's own credentials.
   */
  token?: string;
}

/** A request of the controller on its way to the API server. */
interface Passing {
  asked: LabApiRequest;
  info: RequestInfo;
  query: URLSearchParams;
  /** The resource, named as kubectl names it. */
  resource: string;
  response: ServerResponse;
}

export class LabApiProxy {
  /** True once the instance has requested an object, as opposed to API discovery only. */
  hasBegun = false;
  /** The paths of the Leases that the instance has written. */
  readonly leases = new Set<string>();
  readonly #setup: LabApiProxySetup;
  readonly #server;
  readonly #sockets = new Set<Duplex>();

  constructor(setup: LabApiProxySetup) {
    this.#setup = setup;
    // Disable the request timeout, because fault injection may delay a request for as long as a run lasts.
    this.#server = createServer({ ...setup.tls, requestTimeout: 0, keepAliveTimeout: 0, noDelay: true });
    this.#server.on('connection', (socket: Duplex) => {
      this.#sockets.add(socket.on('close', () => this.#sockets.delete(socket)));
    });
    this.#server.on('request', (request: IncomingMessage, response: ServerResponse) => {
      this.#serve(request, response).catch((error: unknown) => {
        if (response.headersSent) response.destroy();
        else refuse(response, statusOf(502, 'InternalError', errorMessageOf(error)));
      });
    });
    this.#server.on('upgrade', (request: IncomingMessage, socket: Duplex, head: Buffer) => {
      socket.on('error', () => socket.destroy()).unshift(head);
      this.#tunnel(request, socket).catch(() => socket.destroy());
    });
  }

  /** Starts listening and resolves with the port. */
  async listen(): Promise<number> {
    await once(this.#server.listen(0, this.#setup.host), 'listening');
    return (this.#server.address() as AddressInfo).port;
  }

  close(): void {
    this.#server.close();
    for (const socket of this.#sockets) socket.destroy();
  }

  #isAllowed({ headers }: IncomingMessage): boolean {
    const { token } = this.#setup;
    return token === undefined || headers.authorization === `Bearer ${token}`;
  }

  #askedBy({ method = 'GET', url: path = '/', headers: given }: IncomingMessage): LabApiRequest {
    const { host: _host, 'accept-encoding': _zip, 'transfer-encoding': _chunks, authorization, ...rest } = given;
    const headers: OutgoingHttpHeaders =
      this.#setup.token === undefined && authorization ? { ...rest, authorization } : rest;
    // Request JSON instead of protobuf, because the fault injection code must read the responses. A client that prefers
    // protobuf still decodes a response by its Content-Type.
    if (given.accept !== undefined)
      headers.accept = given.accept.replaceAll('application/vnd.kubernetes.protobuf', 'application/json');
    return { method, path, headers };
  }

  async #serve(request: IncomingMessage, response: ServerResponse): Promise<void> {
    if (!this.#isAllowed(request)) return refuse(response, statusOf(401, 'Unauthorized', 'Unauthorized'));
    const body = await bodyOf(request);
    if (body.length > API_BODY_BYTES_MAX)
      return refuse(
        response,
        statusOf(413, 'RequestEntityTooLarge', `the limit for a body is ${API_BODY_BYTES_MAX} bytes`),
      );
    const asked = { ...this.#askedBy(request), body: body.length > 0 ? body : undefined };
    const target = parseRequestTarget(asked.path);
    const info = requestInfoOf({ method: asked.method, url: asked.path }, target);
    const resource = info.group === '' ? info.resource : `${info.resource}.${info.group}`;
    const passing = { asked, info, query: target.query, resource, response };
    this.hasBegun ||= info.isResource;
    if (isWrite(passing)) return await this.#write(passing, body);
    await this.#setup.gate.read();
    if (response.destroyed) return;
    const gone = new AbortController();
    response.on('close', () => response.writableFinished || gone.abort());
    const reading = { ...passing, asked: { ...asked, signal: gone.signal } };
    await (info.isResource && info.verb === 'watch' ? this.#watch(reading) : this.#read(reading));
  }

  /** Forwards a write. The write continues even if the instance has disconnected, as it would on a real network. */
  async #write({ asked, info, resource, response }: Passing, body: Buffer): Promise<void> {
    const { gate, upstream, clock } = this.#setup;
    const { verb, subresource } = info;
    const { name = info.name, generateName } = verb === 'create' && info.name === '' ? metadataIn(body) : {};
    const namespace = resource === 'namespaces' ? '' : info.namespace;
    const done = await gate.write({
      verb,
      resource,
      generateName,
      subresource: subresource || undefined,
      namespace: namespace || undefined,
      name: name || undefined,
    });
    const answer = await clock.awaitResponse(upstream.open(asked));
    const said = await buffer(answer);
    const isApplied = (answer.statusCode ?? 500) < 300;
    if (isApplied && resource === 'leases.coordination.k8s.io' && name !== '')
      this.leases.add(`/apis/coordination.k8s.io/v1/namespaces/${namespace}/leases/${name}`);
    const fate = done({ isApplied, resourceVersion: isApplied ? metadataIn(said).resourceVersion : undefined });
    if (fate === 'deliver') response.writeHead(answer.statusCode ?? 500, answer.headers).end(said);
    if (fate === 'lose')
      refuse(response, statusOf(504, 'Timeout', 'request did not complete within the allotted timeout'));
  }

  async #read({ asked, info, query, resource, response }: Passing): Promise<void> {
    const isFirstPage = info.isResource && info.verb === 'list' && !query.get('continue');
    const revision = isFirstPage ? this.#setup.gate.listAt(resource) : undefined;
    const path = revision === undefined ? asked.path : withQuery(info.path, query, exactly(revision));
    const answer = this.#setup.upstream.open({ ...asked, path });
    await relay(await (info.longRunning ? answer : this.#setup.clock.awaitResponse(answer)), response);
  }

  async #watch(passing: Passing): Promise<void> {
    const { asked, info, query, resource, response } = passing;
    const { gate, upstream } = this.#setup;
    const isStreamedList = query.get('sendInitialEvents') === 'true';
    const beginsWithObjects = isStreamedList || ['', '0'].includes(query.get('resourceVersion') ?? '');
    const revision = beginsWithObjects ? gate.listAt(resource) : undefined;
    const first = revision === undefined ? [] : await this.#eventsAt(revision, passing);
    const from = { resourceVersion: revision, resourceVersionMatch: undefined, sendInitialEvents: undefined };
    const answer = await upstream.open(
      revision === undefined ? asked : { ...asked, path: withQuery(info.path, query, from) },
    );
    if (answer.statusCode !== 200) return await relay(answer, response);
    response.writeHead(200, answer.headers).flushHeaders();
    for (const event of first) response.write(`${JSON.stringify(event)}\n`);
    for await (const line of readWatchLines(answer)) {
      const { type, object } = JSON.parse(line) as LabWatchEvent;
      const fate = await gate.event(resource, type === 'BOOKMARK' || type === 'ERROR' ? undefined : { type, object });
      if (fate === 'expire') {
        response.write(
          `${JSON.stringify({ type: 'ERROR', object: statusOf(410, 'Expired', 'too old resource version') })}\n`,
        );
        break;
      }
      if (!response.write(`${line}\n`)) await once(response, 'drain', { signal: asked.signal });
    }
    response.end();
  }

  /** Returns the initial events that a watch would have sent at the given revision. */
  async #eventsAt(revision: string, { asked, info, query }: Passing): Promise<LabWatchEvent[]> {
    const asList = { watch: undefined, sendInitialEvents: undefined, allowWatchBookmarks: undefined, limit: undefined };
    const collection = info.path.replace('/watch/', '/');
    const answer = await this.#setup.upstream.open({
      ...asked,
      path: withQuery(collection, query, { ...asList, ...exactly(revision) }),
      headers: { ...asked.headers, accept: 'application/json' },
    });
    const said = String(await buffer(answer));
    if (answer.statusCode !== 200) return [{ type: 'ERROR', object: JSON.parse(said) as KubeObject }];
    const list = JSON.parse(said) as LabObjectList;
    const events = listItemsWithKind(list).map((object): LabWatchEvent => ({ type: 'ADDED', object }));
    if (query.get('sendInitialEvents') !== 'true') return events;
    const metadata = { resourceVersion: revision, annotations: { 'k8s.io/initial-events-end': 'true' } };
    return [...events, { type: 'BOOKMARK', object: listItemsWithKind({ ...list, items: [{ metadata }] })[0]! }];
  }

  /** Forwards exec, attach and port-forward connections unchanged. */
  async #tunnel(request: IncomingMessage, socket: Duplex): Promise<void> {
    if (!this.#isAllowed(request)) return void socket.end('HTTP/1.1 401 Unauthorized\r\ncontent-length: 0\r\n\r\n');
    await this.#setup.gate.read();
    const headOf = ({ statusCode, statusMessage, headers }: IncomingMessage): string => {
      const lines = Object.entries(headers).filter(([name]) => name !== 'transfer-encoding');
      return `HTTP/1.1 ${statusCode} ${statusMessage}\r\n${lines.map(([name, value]) => `${name}: ${String(value)}\r\n`).join('')}\r\n`;
    };
    await new Promise((resolve, reject) => {
      this.#setup.upstream
        .begin(this.#askedBy(request))
        .on('error', reject)
        .on('response', (answer) => {
          socket.write(headOf(answer));
          resolve(pipeline(answer, socket));
        })
        .on('upgrade', (answer, far, head) => {
          socket.write(headOf(answer));
          far.unshift(head);
          resolve(pipeline(socket, far, socket));
        });
    });
  }
}

function isWrite({ info, query }: Passing): boolean {
  const isQuestion = REVIEW_GROUPS.has(info.group) || info.subresource === 'token' || query.has('dryRun');
  return info.isResource && WRITES.has(info.verb) && !info.longRunning && !isQuestion;
}

/** Reads a request body to its end, but retains only slightly more than the API server would accept. */
async function bodyOf(request: IncomingMessage): Promise<Buffer> {
  const parts: Buffer[] = [];
  let bytes = 0;
  for await (const part of request as AsyncIterable<Buffer>) {
    if (bytes <= API_BODY_BYTES_MAX) parts.push(part);
    bytes += part.length;
  }
  return Buffer.concat(parts);
}

function metadataIn(body: Buffer): NonNullable<KubeObject['metadata']> {
  try {
    const object = isProtobufEnvelope(body) ? decodeProtobuf(body).object : parseYamlBody(body).value;
    return (object as KubeObject | null)?.metadata ?? {};
  } catch {
    return {}; // The body is malformed; the API server reports that to the controller.
  }
}

const exactly = (revision: string) => ({ resourceVersion: revision, resourceVersionMatch: 'Exact' });

/** Builds a path with modified query parameters. An undefined value removes the parameter. */
function withQuery(path: string, query: URLSearchParams, changes: Record<string, string | undefined>): string {
  const changed = new URLSearchParams(query);
  for (const [name, value] of Object.entries(changes))
    if (value === undefined) changed.delete(name);
    else changed.set(name, value);
  return `${path}?${changed.toString()}`;
}

async function relay(answer: IncomingMessage, response: ServerResponse): Promise<void> {
  await pipeline(answer, response.writeHead(answer.statusCode ?? 500, answer.headers));
}

function statusOf(code: number, reason: string, message: string) {
  return { kind: 'Status', apiVersion: 'v1', metadata: {}, status: 'Failure', message, reason, code };
}

function refuse(response: ServerResponse, status: ReturnType<typeof statusOf>): void {
  response.writeHead(status.code, { 'content-type': 'application/json' }).end(JSON.stringify(status));
}
