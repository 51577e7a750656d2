/**
 * Sends this node's telemetry process what it needs from the cluster: its targets, the settings, and on the leader the rules.
 * They are read every few seconds, and sent when they have changed.
 * Read next: reader.ts.
 */
import type { KubeObject } from '#src/api/object.ts';
import type { Client } from '#src/client/client.ts';
import { createLoop } from '#src/base/loop.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Log } from '#src/base/ports/log.ts';
import { errorMessageOf } from '#src/base/errors.ts';
import type { AlertRouting } from '#src/telemetry/notify/routing.ts';
import type { ReportConfigError } from './config-events.ts';
import {
  listPrometheusOperatorObjects,
  PROMETHEUS_OPERATOR_GROUP,
  type TelemetryClusterReader,
  type NodeTelemetryView,
} from './reader.ts';
import type { PrometheusRuleGroupSpec } from '../settings-object.ts';
import type { ExpiringProblemKind } from '#src/base/ports/problems.ts';
import type { PrometheusRuleSource } from '#src/telemetry/rules/groups.ts';

const STALE_TARGETS: ExpiringProblemKind = {
  part: 'scrape-targets',
  effect: 'Changes of scrape targets and alert rules have no effect on this node.',
  afterMs: 30_000,
  expiresMs: 30_000,
  needsLeader: true,
};

const POLL_MS = 10_000;
const TELL_MS_MAX = 30_000;

export interface TelemetryClusterView extends NodeTelemetryView {
  /** The rules, if this node evaluates them. */
  rules?: PrometheusRuleSource[];
  /** The routes and receivers of AlertmanagerConfigs, if this node sends alerts and there are any. */
  routings?: AlertRouting[];
}

/** The validation errors of PrometheusRules, keyed by NAMESPACE/NAME. */
export type PrometheusRuleErrors = Record<string, string>;

export interface TelemetryClusterWatch {
  start(): void;
  stop(): void;
  lead(leads: boolean): void;
  /**
   * Sends the targets, settings and rules again. Call it after the telemetry process has restarted and lost its state.
   */
  again(): void;
}

export function createTelemetryClusterWatch(options: {
  reader: Pick<TelemetryClusterReader, 'viewOf' | 'routings'>;
  client: Client;
  clock: Clock;
  log: Log;
  mistaken: ReportConfigError;
  nodeName: string;
  send: (view: TelemetryClusterView, how: { timeoutMs: number }) => Promise<unknown>;
}): TelemetryClusterWatch {
  const { reader, client, clock, log, mistaken, nodeName } = options;
  let leads = false;
  let lastSent = '';
  let problems: PrometheusRuleErrors = {};

  async function poll(): Promise<void> {
    try {
      const found = await reader.viewOf(nodeName, { beyond: leads });
      const objects = leads
        ? await listPrometheusOperatorObjects<KubeObject & { spec?: { groups?: PrometheusRuleGroupSpec[] } }>(
            client,
            'prometheusrules',
          )
        : [];
      const rules = objects.map(({ metadata, spec }) => ({
        file: `${metadata?.namespace}/${metadata?.name}`,
        groups: spec?.groups ?? [],
      }));
      const { routings, mistakes } = leads ? await reader.routings() : { routings: [], mistakes: [] };
      const view: TelemetryClusterView = {
        ...found,
        ...(leads && { rules }),
        ...(routings.length > 0 && { routings }),
      };
      const text = JSON.stringify(view);
      if (text !== lastSent) problems = (await options.send(view, { timeoutMs: TELL_MS_MAX })) as PrometheusRuleErrors;
      lastSent = text;
      for (const { config, why } of mistakes) mistaken(config, 'InvalidConfiguration', why);
      for (const object of objects) {
        const problem = problems[`${object.metadata?.namespace}/${object.metadata?.name}`];
        const subject = { ...object, apiVersion: `${PROMETHEUS_OPERATOR_GROUP}/v1`, kind: 'PrometheusRule' };
        if (problem !== undefined) mistaken(subject, 'InvalidRules', problem);
      }
    } catch (error) {
      log.debug(
        'failed to send the scrape targets to the telemetry process',
        { error: errorMessageOf(error) },
        STALE_TARGETS,
      );
    }
  }

  const loop = createLoop({ clock, run: poll, pauseMs: POLL_MS });
  return {
    start: () => loop.start(),
    stop: () => loop.stop(),
    lead(now) {
      leads = now;
      loop.soon();
    },
    again() {
      lastSent = '';
      loop.soon();
    },
  };
}
