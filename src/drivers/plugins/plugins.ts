/**
 * This host's gRPC plug-ins. A registrar (node-driver-registrar, or the driver itself) puts a socket into `plugins_registry`,
 * describes the plug-in, and is notified whether it was accepted.
 */
import { existsSync, readdirSync } from 'node:fs';
import { readdir, stat } from 'node:fs/promises';
import { basename, join, relative } from 'node:path';
import { errorMessageOf } from '#src/base/errors.ts';
import { createLoop } from '#src/base/loop.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { PluginInfo, Plugins } from '#src/base/ports/plugins.ts';
import type { ExpiringProblemKind } from '#src/base/ports/problems.ts';
import { unrefClock } from '#src/drivers/clock.ts';
import type { PluginCalls } from './calls.ts';
import { createPluginFolder, KUBELET_FOLDER } from './folder.ts';
import { listenForPlugins } from './listen.ts';

const NOT_REGISTERED: ExpiringProblemKind = {
  part: 'plugins',
  effect: 'Its volumes or devices cannot be used on this node.',
  remedy: 'See the log of the plug-in.',
  afterMs: 30_000,
  expiresMs: 60_000,
};

/** How often the folder of sockets is polled. */
const POLL_MS = 1_000;
const REGISTER_MS = 10_000;
/** A plug-in that was rejected or did not respond is retried after this time. */
const RETRY_MS = 10_000;
/** The maximum number of sockets that are examined; further ones are ignored. */
const SOCKETS_MAX = 256;

interface Seen {
  /** The identity of the socket file. A new socket with the same name is a different plug-in. */
  identity: string;
  info?: PluginInfo;
  notBeforeMs: number;
  isBusy: boolean;
}

export function createPlugins({ directory, log }: { directory: string; log: Log }): Plugins {
  const folder = createPluginFolder(directory);
  const sockets = join(directory, 'plugins_registry');
  /** The gRPC module is loaded only when needed: that costs a tenth of a node's start, and most hosts have no plug-in. */
  let calls: Promise<PluginCalls> | undefined;

  /**
   * Translates an endpoint that a driver Pod reports, which is a path in the kubelet directory as that Pod sees it, to
   * the node's own folder.
   */
  const hostPathOf = (endpoint: string): string =>
    endpoint.startsWith(`${KUBELET_FOLDER}/`) ? join(directory, relative(KUBELET_FOLDER, endpoint)) : endpoint;

  const callsOf = (): Promise<PluginCalls> =>
    (calls ??= import('./calls.ts').then(({ createPluginCalls }) => createPluginCalls()));
  const callAt: PluginCalls['call'] = async (...call) => await (await callsOf()).call(...call);
  const tidy = (how: (known: PluginCalls) => void): void => void calls?.then(how, () => undefined);
  const forget = (path: string): void => tidy((known) => known.forget(path));

  return {
    folder,
    call: ({ endpoint }, ...call) => callAt(hostPathOf(endpoint), ...call),
    follow({ endpoint }, method, followed) {
      let end = (): void => void (isOver = true);
      let isOver = false;
      callsOf().then(
        (known) => {
          if (!isOver) end = known.follow(hostPathOf(endpoint), method, followed);
        },
        (error: unknown) => followed.ended(error as Error),
      );
      return () => end();
    },
    answer: (path, answers) => listenForPlugins(join(directory, path), { answers, log }),
    watch({ register, gone }) {
      const seen = new Map<string, Seen>();
      let isStopped = false;

      const meet = async (path: string, known: Seen): Promise<void> => {
        known.isBusy = true;
        let taken: PluginInfo | undefined;
        try {
          const found = await callAt(path, 'pluginregistration.Registration/GetInfo', {}, REGISTER_MS);
          const { type, name, endpoint, supportedVersions } = found as Record<string, string> & {
            supportedVersions: string[];
          };
          const info = { type: type ?? '', name: name ?? '', endpoint: endpoint || path, versions: supportedVersions };
          let error = '';
          await register(info).then(
            () => (taken = info),
            (refusal: unknown) => (error = errorMessageOf(refusal)),
          );
          const answer = { pluginRegistered: error === '', error };
          await callAt(path, 'pluginregistration.Registration/NotifyRegistrationStatus', answer, REGISTER_MS);
          if (error !== '') throw new Error(error);
          known.info = info;
          log.info('registered a kubelet plug-in', { type: info.type, name: info.name });
        } catch (error) {
          known.notBeforeMs = performance.now() + RETRY_MS;
          log.warn(
            'failed to register a kubelet plug-in',
            { socket: basename(path), error: errorMessageOf(error) },
            NOT_REGISTERED,
          );
        } finally {
          known.isBusy = false;
          // The socket vanished while the plug-in was being registered.
          if (taken !== undefined && !isStopped && !seen.has(path)) gone(taken);
        }
      };

      const pollSockets = async (): Promise<void> => {
        const found = await socketsIn(sockets);
        for (const [path, known] of seen) {
          if (found.get(path) === known.identity) continue;
          seen.delete(path);
          forget(path);
          if (known.info === undefined) continue;
          forget(hostPathOf(known.info.endpoint));
          if (!isStopped) gone(known.info);
        }
        for (const [path, identity] of found) {
          const known = seen.get(path) ?? { identity, notBeforeMs: 0, isBusy: false };
          seen.set(path, known);
          if (known.info === undefined && !known.isBusy && performance.now() >= known.notBeforeMs)
            void meet(path, known);
        }
      };
      const loop = createLoop({
        clock: unrefClock,
        run: pollSockets,
        pauseMs: POLL_MS,
        failed: (error) => log.warn('failed to scan for kubelet plug-ins', { error: errorMessageOf(error) }),
        log,
        problem: {
          part: 'plugins',
          effect: 'CSI drivers and device plug-ins cannot register on this node.',
          remedy: 'Check the free space and the permissions of the data directory.',
        },
      });
      loop.start(0);
      return () => {
        isStopped = true;
        loop.stop();
        tidy((known) => known.close());
      };
    },
  };
}

/**
 * Checks synchronously whether the folder is missing or empty, as it is on most hosts. That is faster than a round trip
 * to the thread pool, or than handling an error.
 */
function isEmpty(folder: string): boolean {
  try {
    return !existsSync(folder) || readdirSync(folder).length === 0;
  } catch {
    // The error is ignored here, because the next read of the folder reports it.
    return false;
  }
}

/**
 * Lists the sockets in a folder by path, each with an identity that distinguishes it from a later socket at the same
 * path.
 */
async function socketsIn(folder: string): Promise<Map<string, string>> {
  const found = new Map<string, string>();
  if (isEmpty(folder)) return found;
  const entries = await readdir(folder, { withFileTypes: true }).catch((error: NodeJS.ErrnoException) => {
    if (error.code === 'ENOENT') return [];
    throw error;
  });
  for (const entry of entries.slice(0, SOCKETS_MAX)) {
    if (!entry.isSocket() || entry.name.startsWith('.')) continue;
    const path = join(folder, entry.name);
    const stats = await stat(path).catch(() => undefined); // The socket may have been deleted since the folder was listed.
    if (stats !== undefined) found.set(path, `${stats.ino} ${stats.ctimeMs}`);
  }
  return found;
}
