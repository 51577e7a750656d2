/** Polls the log and trace settings. An error in them is reported once, and the previous settings stay in use. */
import { errorMessageOf } from '#src/base/errors.ts';
import { createLoop } from '#src/base/loop.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { LogSettingsResponse } from '#src/telemetry/settings.ts';
import type { TelemetrySubsystemOptions } from '#src/telemetry/telemetry.ts';
import { type LogSecretValues, parseLogSettings, type TelemetryLogSettings } from './settings.ts';

const POLL_MS = 15_000;
/** The pause after a failure, such as those while the node starts. */
const FAILED_MS = 2000;
export const TELEMETRY_NODE_REQUEST_MS_MAX = 5000;

export function watchLogSettings(options: {
  askNode: TelemetrySubsystemOptions['askNode'];
  clock: Clock;
  log: Log;
  changed: (settings: TelemetryLogSettings, secrets: LogSecretValues) => void;
}): { stop(): void } {
  const { askNode, clock, log, changed } = options;
  let used = '';
  let lastSent = '';
  let isStopped = false;
  let isAnswered = false;

  async function poll(): Promise<void> {
    isAnswered = false;
    const answer = (await askNode(
      'logs.settings',
      // A node of release 0.4.0 needs this field. It starts this program while its package is being upgraded.
      { secrets: [] },
      { timeoutMs: TELEMETRY_NODE_REQUEST_MS_MAX },
    )) as LogSettingsResponse;
    isAnswered = true;
    const settings = parseLogSettings(answer.text);
    lastSent = '';
    const now = JSON.stringify(answer);
    if (now === used || isStopped) return;
    used = now;
    changed(settings, answer.secrets);
  }

  const loop = createLoop({
    clock,
    run: poll,
    pauseMs: POLL_MS,
    retryMs: FAILED_MS,
    failed(error) {
      const why = errorMessageOf(error);
      const until = used === '' ? '; no container logs are collected until they are fixed' : '';
      // All failures to get a response, such as a missing leader, are treated as the same error, because they are not
      // settings errors and their message keeps changing.
      const what = isAnswered ? why : 'no answer';
      if (what === lastSent) log.debug('still cannot load the log collection settings; retrying', { reason: why });
      else if (isAnswered) log.warn(`ignoring invalid log collection settings${until}`, { reason: why });
      else log.info('failed to read the log collection settings; retrying', { error: why });
      lastSent = what;
    },
    log,
    problem: {
      part: 'log-settings',
      effect: 'The log settings have no effect.',
      remedy: "Correct them with 'kubectl edit settings cluster'.",
      needsLeader: true,
    },
  });
  loop.start(0);
  return {
    stop() {
      isStopped = true;
      loop.stop();
    },
  };
}
