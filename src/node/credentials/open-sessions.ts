/**
 * The long-running requests of dashboard sessions: watches, logs, shells. A session is checked when a request starts, but
 * these last for hours, so they are closed when their session ends.
 */
import type { HttpRequest, HttpResponse, HttpUpgrade } from '#src/base/ports/http.ts';
import { withBearerInHeader } from '#src/server/apiserver/bearer-protocol.ts';
import { type DashboardUser, peekSessionUser } from '#src/server/registry/tokens/dashboard-tokens.ts';

const WHY = 'the dashboard session has ended';
/** RFC 6455 §7.4.1: closed because of the server's policy. */
const POLICY_VIOLATION = 1008;
const BEARER = /^bearer +/i;

interface OpenSessions {
  /** Tracks a request until its response has finished. */
  follow(request: HttpRequest, response: HttpResponse): void;
  /** Wraps a connection upgrade so that its connection is tracked. */
  followed(upgrade: HttpUpgrade): HttpUpgrade;
  /** Closes every request whose session has ended. */
  closeEnded(): void;
}

interface Running {
  person: DashboardUser;
  cut: () => void;
}

export function createSessionRequestTracker({ isOver }: { isOver: (person: DashboardUser) => boolean }): OpenSessions {
  const running = new Set<Running>();

  const personOf = ({ headers }: HttpRequest): DashboardUser | undefined => {
    const given = headers['authorization'];
    return given === undefined ? undefined : peekSessionUser(given.replace(BEARER, '').trim());
  };

  function add(person: DashboardUser, cut: () => void): () => void {
    const one = { person, cut };
    running.add(one);
    return () => void running.delete(one);
  }

  return {
    follow(request, response) {
      const person = personOf(request);
      if (person !== undefined) response.onClose(add(person, () => response.abort(WHY)));
    },
    followed(upgrade) {
      const person = personOf(withBearerInHeader(upgrade).request);
      if (person === undefined) return upgrade;
      return {
        request: upgrade.request,
        async acceptWebSocket(protocol) {
          const socket = await upgrade.acceptWebSocket(protocol);
          socket.onClose(add(person, () => socket.close(POLICY_VIOLATION, WHY)));
          return socket;
        },
        acceptRaw(headers) {
          const stream = upgrade.acceptRaw(headers);
          stream.onClose(add(person, () => stream.end()));
          return stream;
        },
        refuse: (status, headers, body) => upgrade.refuse(status, headers, body),
      };
    },
    closeEnded() {
      for (const one of [...running]) {
        if (!isOver(one.person)) continue;
        running.delete(one);
        one.cut();
      }
    },
  };
}
