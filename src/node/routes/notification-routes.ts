/** The routes of `kontiki notify`. Messages are tested from a server, because that is where they will come from. */
import { NAMESPACES } from '#src/api/resources.ts';
import { KontikiError } from '#src/base/errors.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import { InvalidFieldError, mappingValidator, optionalValidator, stringValidator } from '#src/base/validators.ts';
import { type Client, found } from '#src/client/client.ts';
import type { NotificationsView, ReceiverView } from '#src/dashboard/answers.ts';
import type { NodeHttpRoute } from '#src/server/apiserver/route.ts';
import type { TelemetryRequester } from '#src/telemetry/between-nodes.ts';
import {
  describeReceiverPlace,
  guessReceiverType,
  type NotificationReceiver,
  type NotificationSettings,
  type NotificationSilence,
  validateNotificationReceiver,
  validateNotificationSettings,
  validateNotificationSilence,
} from '#src/telemetry/notify/services/receivers.ts';
import { describeIncidents } from '#src/health/notifications/incident-views.ts';
import { testReceiver } from '#src/health/notifications/notifications.ts';
import type { NotificationStore } from '#src/health/notifications/store.ts';
import { defineClusterRoute, readJsonRequestBody } from './cluster-route.ts';

const SILENCE_SECONDS_MAX = 30 * 86_400;
/** The dashboard's sessions have no certificate. Whoever has every right could read and edit the receivers' Secret anyway. */
const OF_DASHBOARD = ['test', 'silence'];
const NO_TELEMETRY =
  "messages are sent by the telemetry process: remove 'telemetry: false' from each server's settings";

export function notificationRoutes(options: {
  store: NotificationStore;
  client: Client;
  clock: Clock;
  /** Undefined if this node runs without telemetry. */
  ask: TelemetryRequester | undefined;
}): NodeHttpRoute[] {
  const { store, client, clock, ask } = options;
  const current = (silences: NotificationSilence[]) =>
    silences.filter(({ until }) => Date.parse(until) > clock.wallMs());
  const read = (): Promise<NotificationSettings> => store.settings({ isLocal: false });

  async function view(): Promise<NotificationsView> {
    const { receivers, silences, ...others } = await read();
    return { receivers: receivers.map(viewOf), silences: current(silences), ...others };
  }

  async function test(receiver: NotificationReceiver): Promise<ReceiverView> {
    if (ask === undefined) throw refused(NO_TELEMETRY);
    return { ...viewOf(receiver), refusal: await testReceiver(ask, receiver) };
  }

  async function requireNamespace(name: string | undefined): Promise<void> {
    if (name !== undefined && (await found(client.get(NAMESPACES, name))) === undefined)
      throw refused(`there is no namespace '${name}'; 'kubectl get namespaces' lists them`);
  }

  return [
    defineClusterRoute('GET notifications', 'cluster-admin', view),
    defineClusterRoute('GET notifications/incidents', 'cluster-admin', async () => ({
      incidents: describeIncidents(await store.history(), await read()),
    })),
    route('name', async ({ name, dashboard }) => {
      const given = optionalValidator(stringValidator)(dashboard, 'dashboard')?.replace(/(?:\/ui)?\/?$/, '/ui/');
      await store.changeSettings((now) =>
        validateNotificationSettings({ ...now, clusterName: name, dashboardUrl: given ?? now.dashboardUrl }),
      );
      return await view();
    }),
    route('add', async (given) => {
      const receiver = withReceiver(await read(), given).receivers.at(-1) as NotificationReceiver;
      await requireNamespace(receiver.namespace);
      const { refusal, place } = await test(receiver);
      if (refusal !== undefined) throw refused(`the test message to ${place} failed, so nothing was added: ${refusal}`);
      await store.changeSettings((now) => withReceiver(now, { ...receiver }));
      return viewOf(receiver);
    }),
    route('test', async ({ name }) => {
      const settings = await read();
      const receivers = name === undefined ? settings.receivers : [requireReceiver(settings, name)];
      return { receivers: await Promise.all(receivers.map(test)) };
    }),
    route('remove', async ({ name }) => {
      await store.changeSettings((now) => {
        const removed = requireReceiver(now, name);
        return { ...now, receivers: now.receivers.filter((one) => one !== removed) };
      });
      return await view();
    }),
    route('delay', async ({ seconds }) => {
      await store.changeSettings((now) => validateNotificationSettings({ ...now, delaySeconds: seconds }));
      return await view();
    }),
    route('silence', async ({ seconds, namespace }) => {
      if (typeof seconds !== 'number' || !(seconds >= 0 && seconds <= SILENCE_SECONDS_MAX))
        throw refused('a silence may last for at most 30 days');
      const until = new Date(clock.wallMs() + seconds * 1000).toISOString();
      const silence = validateNotificationSilence({ until, namespace }, '');
      if (seconds > 0) await requireNamespace(silence.namespace);
      await store.changeSettings((now) => {
        const others = current(now.silences).filter((one) => one.namespace !== namespace);
        return { ...now, silences: seconds > 0 ? [...others, silence] : others };
      });
      return await view();
    }),
  ];
}

const route = (task: string, answer: (given: Record<string, unknown>) => Promise<object>): NodeHttpRoute =>
  defineClusterRoute(
    `POST notifications/${task}`,
    OF_DASHBOARD.includes(task) ? 'cluster-admin' : 'administrator',
    async ({ request }) => {
      try {
        return await answer(mappingValidator(await readJsonRequestBody(request), 'the request'));
      } catch (error) {
        throw error instanceof InvalidFieldError ? refused(error.message) : error;
      }
    },
  );

const refused = (message: string): KontikiError => new KontikiError('NOTIFY_REFUSED', message, 'never');

function viewOf(receiver: NotificationReceiver): ReceiverView {
  const { name, type, namespace, logs } = receiver;
  return { name, type, namespace, logs, place: describeReceiverPlace(receiver) };
}

function requireReceiver({ receivers }: NotificationSettings, given: unknown): NotificationReceiver {
  const name = stringValidator(given, 'name');
  const receiver = receivers.find((one) => one.name === name);
  if (receiver === undefined) throw refused(`there is no receiver '${name}'; 'kontiki notify list' shows them`);
  return receiver;
}

/** Fills in the type and the name. Adding the same URL for the same namespace again replaces its receiver. */
function withReceiver(settings: NotificationSettings, given: Record<string, unknown>): NotificationSettings {
  const same = settings.receivers.find(
    ({ url, namespace }) => url === given['url'] && namespace === given['namespace'],
  );
  const others = settings.receivers.filter((one) => one !== same);
  const type = optionalValidator(stringValidator)(given['type'], 'type') ?? guessReceiverType(String(given['url']));
  const names = others.map((_, at) => `${type}-${at + 2}`);
  const free = [type, ...names].find((name) => others.every((one) => one.name !== name));
  const receiver = validateNotificationReceiver({ name: same?.name ?? free, ...given, type }, '');
  return validateNotificationSettings({ ...settings, receivers: [...others, receiver] });
}
