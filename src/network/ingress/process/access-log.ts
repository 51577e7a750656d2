/**
 * The access log: its line format and its file. A full file is renamed to FILE.1 and a new file is started. Several
 * processes may write to it. One process rotates it and the rest notice within a second, as they do when a user's tool
 * has rotated it. A confined proxy gets the file from its node, which rotates it (drivers/confinement/shared-log.ts).
 */
import { closeSync, fstatSync, openSync, renameSync, statSync, writeSync } from 'node:fs';
import { ROTATED, rotateLog } from '#src/base/rotate-log.js';
import { isSharedLog, openSharedLog } from '#src/drivers/confinement/shared-log-client.ts';
import { type ProxyRequest, type RequestFieldMemo, requestFieldValue } from './downstream.ts';
import type { AccessLogEntry } from './handler.ts';
import type { PassthroughLogEntry } from './passthrough.ts';

export interface AccessLogFile {
  write(bytes: Uint8Array): void;
  /** Checks whether the file must be rotated or reopened. Called every second. */
  check(): void;
  /** The descriptors for searches: the file, and the one before its last rotation. Each rotation makes a new list. */
  files(): readonly number[];
}

/** Opens the access log. `bytesMax` is undefined if another process rotates the file. @throws those of openSync. */
export function openAccessLogFile(path: string, bytesMax: number | undefined): AccessLogFile {
  if (isSharedLog(path)) return openSharedLog(path);
  let file = openSync(path, 'a+', 0o600);
  let files = [file];
  tried(() => files.push(openSync(path + ROTATED, 'r')));

  function reopen(): void {
    const next = openSync(path, 'a+', 0o600);
    // The last file stays open, because a user's tool may have given it any name.
    for (const older of files.slice(1)) closeSync(older);
    files = [next, file];
    file = next;
  }

  /**
   * Runs a file operation and ignores errors. A full disk should lose log lines, not requests, and the node itself
   * reports that it is full.
   */
  function tried(change: () => void): void {
    try {
      change();
    } catch {
      // The error is ignored, because a full disk should lose log lines and not requests.
    }
  }

  return {
    write: (bytes) => tried(() => void writeSync(file, bytes)),
    files: () => files,
    check: () =>
      tried(() => {
        const own = fstatSync(file);
        if (statSync(path, { throwIfNoEntry: false })?.ino !== own.ino) reopen();
        else if (bytesMax !== undefined && own.size >= bytesMax) rotateLog(path, { move: renameSync, reopen });
      }),
  };
}

const SECOND_MS = 1000;
const UNSAFE = /["\\]|[^ -~]/;
const DIGITS = Array.from({ length: SECOND_MS }, (_, i) => String(i).padStart(3, '0'));

const clean = (text: string): string => (UNSAFE.test(text) ? text.replaceAll(new RegExp(UNSAFE, 'g'), '_') : text);

/** The formatted timestamp of the current second, which all log lines of that second share. */
let second = { number: 0, text: '' };

/** Formats a time as nginx does: `29/Dec/2026:14:05:09 +0000`. */
function timeOf(nowMs: number): string {
  const number = Math.floor(nowMs / SECOND_MS);
  if (number !== second.number) {
    const [, day, month, year, time] = new Date(nowMs).toUTCString().split(' ');
    second = { number, text: `${day}/${month}/${year}:${time} +0000` };
  }
  return second.text;
}

/** Formats a duration in seconds, such as `0.012`. */
function secondsOf(durationMs: number): string {
  const ms = Math.round(durationMs);
  return `${Math.floor(ms / SECOND_MS)}.${DIGITS[ms % SECOND_MS]}`;
}

/** The id of the request's trace, from the header of OpenTelemetry or Zipkin. */
function traceOf(request: ProxyRequest): string {
  const text =
    requestFieldValue(request, 'traceparent')?.slice(3, 35) ??
    requestFieldValue(request, 'b3')?.split('-', 1)[0] ??
    requestFieldValue(request, 'x-b3-traceid') ??
    '';
  return /^(?:[0-9a-f]{16}|[0-9a-f]{32})$/.test(text) ? text : '-';
}

/** The parts of a line that depend on the request's fields only. */
function partsOf(request: ProxyRequest): NonNullable<RequestFieldMemo['logged']> {
  return {
    browser: `"${clean(requestFieldValue(request, 'referer') ?? '-')}" "${clean(requestFieldValue(request, 'user-agent') ?? '-')}"`,
    trace: traceOf(request),
  };
}

/**
 * Formats a line of the access log: the combined format of Apache and nginx, which most tools read, followed by host, seconds, Ingress,
 * Pod, and the ids of request and trace.
 */
export function formatAccessLogLine(note: AccessLogEntry, nowMs: number): string {
  const { address, request, status, bytesOut, durationMs, route, endpoint, id, why, memo } = note;
  const { browser, trace } = (memo.logged ??= partsOf(request));
  const version = request.isHttp2 === true ? '2.0' : request.isHttp10 === true ? '1.0' : '1.1';
  const line = request.method === '' ? '-' : `${request.method} ${clean(request.target)} HTTP/${version}`;
  return (
    `${address} - - [${timeOf(nowMs)}] "${line}" ${status} ${bytesOut} ` +
    `${browser} ${request.host || '-'} ${secondsOf(durationMs)} ${fromOf(route)} ${endpoint || '-'} ${id} ${trace}${troubleOf(why)}\n`
  );
}

/** Formats the log line of a passed-through connection. For TLS only the server name is known, and for TCP nothing. */
export function formatPassthroughLogLine(passed: PassthroughLogEntry, nowMs: number): string {
  const { protocol = 'TLS', address, serverName, port, status, bytesOut, durationMs, route, endpoint, why } = passed;
  const name = clean(serverName).replaceAll(' ', '_') || '-';
  return (
    `${address} - - [${timeOf(nowMs)}] "CONNECT ${name}:${port} ${protocol}" ${status} ${bytesOut} "-" "-" ` +
    `${name} ${secondsOf(durationMs)} ${fromOf(route)} ${endpoint || '-'} - -${troubleOf(why)}\n`
  );
}

const fromOf = (route: AccessLogEntry['route']): string =>
  route === undefined ? '-' : `${route.from.namespace}/${route.from.name}`;
const troubleOf = (why: string | undefined): string => (why === undefined ? '' : ` "${clean(why)}"`);
