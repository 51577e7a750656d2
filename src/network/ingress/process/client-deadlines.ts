/**
 * The deadlines of a client's connection, over HTTP/1 and HTTP/2. One of them applies at all times, except while a
 * request is being forwarded, which has its own (forward.ts). A connection takes no new work while a response waits in
 * its queue, and is closed only when that queue is empty or has stopped moving.
 */

/** The longest idle time between two requests. */
export const CLIENT_IDLE_MS_MAX = 75_000;
/** The longest time in which a client accepts none of the bytes that wait for it, like nginx's `send_timeout`. */
export const CLIENT_STALL_MS_MAX = 60_000;
/**
 * How long a silent client gets to close its side after the last response has left the proxy. The kernel may still hold
 * megabytes of it, and would drop them if anything arrived at a closed socket: the rest of an upload, a WebSocket's ping,
 * or an HTTP/2 window update.
 */
const LINGER_MS_MAX = 30_000;
/** The same for a client that keeps sending, such as one that finishes an upload before it reads the refusal. */
const LINGER_SENDING_MS_MAX = 300_000;

/** The deadline of a connection that has lingered since `sinceMs`, and has just received bytes or begun to linger. */
export const lingerDeadlineMs = (sinceMs: number, nowMs: number): number =>
  Math.min(nowMs + LINGER_MS_MAX, sinceMs + LINGER_SENDING_MS_MAX);

/** The reasons that the access log gives for a response that did not reach its client. */
export const CLIENT_STALLED = 'the client stopped reading';
export const CLIENT_LEFT = 'the client left';
