/** One request with its identity, and the functions that answer it. Only the first answer is sent. */
import type { Identity } from '#src/client/client.ts';
import type { HttpRequest, HttpResponse } from '#src/base/ports/http.ts';
import { utf8 } from '#src/server/registry/bytes.ts';
import type { OfRequest } from '#src/server/registry/core.ts';
import type { Waits } from '#src/server/registry/waits.ts';
import { ApiError } from '#src/api/api-error.ts';
import { NotPermitted } from '../registry/access-questions.ts';
import { statusOf } from './status.ts';
import { encodeProtobufObject } from '#src/api/protobuf-encode.ts';
import { prefersProtobuf, prefersYaml, PROTOBUF_TYPE } from './negotiate.ts';
import { booleanOf } from './query.ts';
import type { Clock, Timer } from '#src/base/ports/clock.ts';
import type { Registry } from '#src/server/registry/registry.ts';

/** Warnings of one answer, and the length of each: clients limit the size of headers. */
const WARNINGS_MAX = 16;
const WARNING_CHARACTERS_MAX = 512;

/** Smaller answers are not compressed (Kubernetes: below 128 KiB). */
const COMPRESSED_BYTES_MIN = 128 * 1024;

const COMPRESSED = { compress: true };

export type ResponseHeaders = Record<string, string | string[]>;

/** Is told what the answer is, for audit and metrics. Its functions must not throw. */
export interface AnswerObserver {
  started(status: number): void;
  answered(status: number, contentType: string, body: Uint8Array): void;
  refused(error: ApiError): void;
}

export class Exchange {
  readonly #warnings: string[] = [];
  /** Absent where nothing measures. */
  waits: Waits | undefined;
  /** As in `RegistryCore`. */
  newest: OfRequest['newest'];
  /** Replaced by a request whose body has been read. */
  request: HttpRequest;
  readonly response: HttpResponse;
  readonly query: URLSearchParams;
  readonly identity: Identity;
  /** Notes of admission for the audit log. */
  readonly annotations: Record<string, string> = {};
  /** True once a head was sent or the request was given up: later answers are ignored. */
  #answered = false;
  #added: ResponseHeaders | undefined;
  readonly #observer: AnswerObserver | undefined;
  /** The status of the answer; 0 before there is one. */
  status = 0;
  /** Called when the head has been sent. */
  onHead: (() => void) | undefined;

  constructor(from: {
    request: HttpRequest;
    response: HttpResponse;
    query: URLSearchParams;
    identity: Identity;
    observer?: AnswerObserver | undefined;
  }) {
    this.#observer = from.observer;
    this.request = from.request;
    this.response = from.response;
    this.query = from.query;
    this.identity = from.identity;
  }

  get answered(): boolean {
    return this.#answered || this.response.closed;
  }

  /** Headers that every answer of this exchange gets. */
  add(headers: ResponseHeaders): void {
    this.#added = this.#added === undefined ? headers : { ...this.#added, ...headers };
  }

  /** False when the client has gone or an answer was sent already. */
  head(status: number, headers: ResponseHeaders, options?: { compress?: boolean }): boolean {
    if (this.answered) return false;
    this.#answered = true;
    this.status = status;
    this.response.head(status, { 'cache-control': 'no-cache, private', ...this.#added, ...headers }, options);
    this.#observer?.started(status);
    this.onHead?.();
    return true;
  }

  /** Adds a warning to whatever answer follows, e.g. for a deprecated version. */
  warn(warning: string): void {
    this.#warnings.push(warning);
  }

  sendBytes(status: number, contentType: string, body: Uint8Array, headers?: ResponseHeaders): void {
    if (this.answered) return;
    this.#observer?.answered(status, contentType, body);
    const shown = inAskedForm(this, contentType, body);
    const all: ResponseHeaders = {
      'content-type': shown.contentType,
      'content-length': String(shown.body.length),
      ...(this.#warnings.length === 0 ? undefined : warningHeaders(this.#warnings)),
      ...headers,
    };
    if (!this.head(status, all, shown.body.length >= COMPRESSED_BYTES_MIN ? COMPRESSED : undefined)) return;
    // The answer to HEAD has no body (RFC 9110 §9.3.2).
    if (this.request.method === 'HEAD') this.response.end();
    else this.response.end(shown.body);
  }

  sendText(status: number, text: string): void {
    this.sendBytes(status, 'text/plain; charset=utf-8', utf8(text), { 'x-content-type-options': 'nosniff' });
  }

  /** Answers with JSON bytes and warnings. */
  sendReady(status: number, body: Uint8Array, warnings: string[]): void {
    this.sendBytes(status, 'application/json', body, warningHeaders([...this.#warnings, ...warnings]));
  }

  sendJson(
    status: number,
    value: unknown,
    extra: { warnings?: string[]; headers?: ResponseHeaders; contentType?: string } = {},
  ): void {
    const body = utf8(`${JSON.stringify(value)}\n`);
    this.sendBytes(status, extra.contentType ?? 'application/json', body, {
      ...warningHeaders([...this.#warnings, ...(extra.warnings ?? [])]),
      ...extra.headers,
    });
  }

  sendError(error: ApiError): void {
    if (!this.answered) this.#observer?.refused(error);
    const seconds = error.details?.retryAfterSeconds;
    this.sendJson(
      error.status,
      statusOf(error),
      seconds === undefined ? {} : { headers: { 'retry-after': String(seconds) } },
    );
  }
}

/** A `Warning` header of RFC 7234 §5.5 with code 299, which kubectl prints. */
export function warningHeaders(warnings: string[]): ResponseHeaders {
  if (warnings.length === 0) return {};
  const lines = [...new Set(warnings)].slice(0, WARNINGS_MAX).map((warning) => {
    // Header values are printable ASCII; other characters become question marks.
    const plain = warning.slice(0, WARNING_CHARACTERS_MAX).replaceAll(/[^\x20-\x7e]/g, '?');
    return `299 - "${plain.replaceAll('\\', '\\\\').replaceAll('"', '\\"')}"`;
  });
  return { warning: lines };
}

/** Formatting decodes and encodes the answer again, which holds the event loop: larger answers stay as they are. */
const REFORMED_BYTES_MAX = 512 * 1024;
/** Programs whose output people read, as in Kubernetes. */
const PEOPLES_AGENTS = ['curl', 'Wget', 'Mozilla/5.0'];

const LONG_NUMBER = /[:[,]-?[\d.]{16,}/;

/** Sends JSON in the requested form: indented for people (`?pretty=true`, browsers, curl), as YAML or as protobuf. */
function inAskedForm(
  asked: { request: HttpRequest; query: URLSearchParams },
  contentType: string,
  body: Uint8Array,
): { contentType: string; body: Uint8Array } {
  if (contentType !== 'application/json' || body.length > REFORMED_BYTES_MAX) return { contentType, body };
  const { request, query } = asked;
  const yaml = prefersYaml(request.headers['accept']);
  const agent = request.headers['user-agent'] ?? '';
  const pretty = booleanOf(query, 'pretty') ?? PEOPLES_AGENTS.some((one) => agent.startsWith(one));
  const protobuf = prefersProtobuf(request.headers['accept']);
  if (!yaml && !pretty && !protobuf) return { contentType, body };
  const text = new TextDecoder().decode(body);
  // A number that JavaScript cannot hold must not change.
  if (LONG_NUMBER.test(text)) return { contentType, body };
  const value = JSON.parse(text) as unknown;
  if (protobuf) {
    const encoded = encodeProtobufObject(value as Record<string, unknown>);
    return encoded === undefined ? { contentType, body } : { contentType: PROTOBUF_TYPE, body: encoded };
  }
  if (yaml) return { contentType: 'application/yaml', body: utf8(yamlText(value)) };
  return { contentType, body: utf8(`${JSON.stringify(value, undefined, 2)}\n`) };
}

/**
 * Writes JSON values as YAML in one pass: in block style, with plain words where no reader could misunderstand them, and with
 * all other strings in JSON quotes. A general library is much slower and would hold the event loop. Pure.
 */

/** Words with single spaces between them; a colon only before a further character of the word. */
const PLAIN = /^[A-Za-z_/](?:[\w./-]|:(?=[\w/]))*(?: [\w./(),-](?:[\w./(),-]|:(?=[\w/]))*)*$/;
/** Texts that YAML 1.1 or 1.2 reads as another type than a string, or that some readers take for a number. */
const TAKEN = /^(?:true|false|null|yes|no|on|off|y|n|e\d+)$/i;
/** Some readers would fold longer plain texts, and they cost more to check. */
const PLAIN_CHARACTERS_MAX = 512;
/** Lines that a literal block preserves. */
const LITERAL = /^[\x21-\x7e][\x20-\x7e]*(?:\n+ *[\x21-\x7e][\x20-\x7e]*)*\n*$/;

export function yamlText(value: unknown): string {
  const out: string[] = [];
  if (isFilled(value)) block(value, '', out, true);
  else out.push(scalar(value, ''), '\n');
  return out.join('');
}

function isFilled(value: unknown): value is Record<string, unknown> | unknown[] {
  if (typeof value !== 'object' || value === null) return false;
  return Array.isArray(value) ? value.length > 0 : Object.keys(value).length > 0;
}

/** `isInline`: the output already stands where the first entry begins. */
function block(value: Record<string, unknown> | unknown[], indent: string, out: string[], isInline: boolean): void {
  let isFirst = isInline;
  const begin = (): void => {
    if (!isFirst) out.push(indent);
    isFirst = false;
  };
  if (Array.isArray(value)) {
    for (const item of value) {
      begin();
      out.push('- ');
      if (isFilled(item)) block(item, `${indent}  `, out, true);
      else out.push(scalar(item, indent), '\n');
    }
    return;
  }
  for (const [key, item] of Object.entries(value)) {
    if (item === undefined) continue;
    begin();
    out.push(quoted(key), ':');
    if (isFilled(item)) {
      out.push('\n');
      // A list has the indentation of its key, as in the output of kubectl.
      block(item, Array.isArray(item) ? indent : `${indent}  `, out, false);
    } else out.push(' ', scalar(item, indent), '\n');
  }
}

function scalar(value: unknown, indent: string): string {
  if (typeof value === 'string') return value.includes('\n') ? literal(value, indent) : quoted(value);
  return JSON.stringify(value) ?? 'null';
}

function quoted(text: string): string {
  const isPlain = text.length <= PLAIN_CHARACTERS_MAX && PLAIN.test(text) && !TAKEN.test(text);
  return isPlain ? text : JSON.stringify(text);
}

/** A text that a block would not preserve is quoted. */
function literal(text: string, indent: string): string {
  if (/[ \t]\n|[ \t]$/.test(text) || !LITERAL.test(text)) return JSON.stringify(text);
  const body = text.replace(/\n+$/, '');
  const ends = text.length - body.length;
  const lines = body.split('\n').map((line) => (line === '' ? '' : `${indent}  ${line}`));
  const chomping = ends === 0 ? '-' : ends === 1 ? '' : '+';
  return `|${chomping}\n${lines.join('\n')}${'\n'.repeat(Math.max(0, ends - 1))}`;
}

interface Deadline {
  dueMs: number;
  fire: () => void;
}

/** The deadlines of requests that run at the same time. They are equally long, so that one timer at a time is enough for all. */
export class Deadlines {
  readonly #clock: Clock;
  readonly #lengthMs: number;
  /** In the order in which they come. */
  readonly #open = new Set<Deadline>();
  #timer: Timer | undefined;

  constructor(clock: Clock, lengthMs: number) {
    this.#clock = clock;
    this.#lengthMs = lengthMs;
  }

  after(fire: () => void): Timer {
    const deadline = { dueMs: this.#clock.monotonicMs() + this.#lengthMs, fire };
    this.#open.add(deadline);
    this.#timer ??= this.#clock.after(this.#lengthMs, () => this.#look());
    return { cancel: () => this.#end(deadline) };
  }

  #end(deadline: Deadline): void {
    if (!this.#open.delete(deadline) || this.#open.size > 0) return;
    // A timer keeps the process alive.
    this.#timer?.cancel();
    this.#timer = undefined;
  }

  #look(): void {
    this.#timer = undefined;
    const nowMs = this.#clock.monotonicMs();
    for (const deadline of this.#open) {
      if (deadline.dueMs > nowMs) {
        this.#timer = this.#clock.after(deadline.dueMs - nowMs, () => this.#look());
        return;
      }
      this.#open.delete(deadline);
      deadline.fire();
    }
  }
}

// Asks the webhook authorizer about a request that nothing here allows, and handles the request again if it does.

/** One request may need several permissions: to impersonate a user with many groups, or to update and create. */
const QUESTIONS_MAX = 32;

/**
 * `act` runs again after each permission that the webhook has given: permissions are checked before anything is changed or answered.
 * @throws what `act` throws; the refusal with the webhook's reason.
 */
export async function consulting<T>(registry: Pick<Registry, 'webhook'>, act: () => T | Promise<T>): Promise<T> {
  const { webhook } = registry;
  for (let asked = 0; ; asked += 1) {
    try {
      return await act();
    } catch (error) {
      if (webhook === undefined || !(error instanceof NotPermitted) || asked === QUESTIONS_MAX) throw error;
      const { allowed, reason } = await webhook.ask(error.question);
      if (allowed) continue;
      if (reason === '') throw error;
      const { details } = error;
      throw new ApiError(error.status, error.reason, `${error.message}: ${reason}`, {
        cause: error,
        ...(details === undefined ? {} : { details }),
      });
    }
  }
}
