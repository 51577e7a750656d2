/**
 * The deadlines of a client's connection, over HTTP/1 and HTTP/2. One of them applies at all times, except while a
 * request is being forwarded, which has its own (forward.ts). A connection takes no new work while a response waits in
 * its queue, and is closed only when that queue is empty or has stopped moving.
 */

/** The longest idle time between two requests. */
export const CLIENT_IDLE_MS_MAX = 75_000;
/** The longest time in which a client accepts none of the bytes that wait for it, like nginx's `send_timeout`. */
export const CLIENT_STALL_MS_MAX = 60_000;
