/** Surveys the whole cluster for notifications, with the judge that every other view uses. */
import type { Ingress } from '#src/api/objects/networking.ts';
import { INGRESSES } from '#src/api/resources.ts';
import { DASHBOARD_SERVER_IDENTITY } from '#src/dashboard/lists.ts';
import { createClusterDiagnoser } from '../diagnoses.ts';
import { ALERTS_SOURCE } from '../why/observations.ts';
import { findingsOfSurvey } from './findings.ts';
import type { Survey } from './notifications.ts';

export async function surveyForNotifications(options: Parameters<typeof createClusterDiagnoser>[0]): Promise<Survey> {
  const live = options.live?.(DASHBOARD_SERVER_IDENTITY);
  const diagnose = createClusterDiagnoser({ ...options, ...(live && { live: () => live }) });
  const { diagnoses, unobserved } = await diagnose(DASHBOARD_SERVER_IDENTITY, '');
  const ingresses = ((await options.objects.cached())(INGRESSES) ?? []) as Ingress[];
  const hosts = new Map(
    ingresses.map(({ metadata, spec }) => [`${metadata.namespace}/${metadata.name}`, spec?.rules?.[0]?.host]),
  );
  const findings = findingsOfSurvey({
    diagnoses,
    alerts: (await live?.observe?.alerts()) ?? [],
    hostOf: ({ kind, namespace, name }) => (kind === 'Ingress' ? hosts.get(`${namespace}/${name}`) : undefined),
  });
  // A node that is down serves nobody, so its missing report hides nothing.
  const down = findings.filter(({ type }) => type === 'node').map(({ text }) => ` of ${text.labels['name']}`);
  const missing = unobserved.filter((source) => !down.some((ending) => source.endsWith(ending)));
  return { findings, unknown: missing.map((source) => (source === ALERTS_SOURCE ? 'alerts' : 'reports')) };
}
