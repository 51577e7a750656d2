/**
 * Writes cluster-config/manifests/settings.jsonl: the CRD for the cluster-wide settings, and its only object. Run it
 * after a change to the tables here: `npm run generate`. The schema has names, types and the
 * descriptions for `kubectl explain`. Values are validated by CLUSTER_SETTINGS_VALIDATORS (src/node/shared-parts.ts), which have
 * more context and give better messages.
 */
import { writeFileSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import type { JsonSchema } from '#src/api/custom/schema.ts';
import type { KubeObject } from '#src/api/object.ts';
import {
  CLUSTER_SETTINGS_NAME,
  CLUSTER_SETTINGS_RESOURCE,
  type SettingsSection,
} from '#src/client/cluster-settings.ts';

export const FILE = fileURLToPath(new URL('../../cluster-config/manifests/settings.jsonl', import.meta.url));

type Members = Record<string, JsonSchema>;

const text = (description: string): JsonSchema => ({ type: 'string', description });
const int = (description: string): JsonSchema => ({ type: 'integer', description });
const flag = (description: string): JsonSchema => ({ type: 'boolean', description });
const record = (description: string, properties: Members): JsonSchema => ({ type: 'object', description, properties });
const list = (description: string, items: JsonSchema): JsonSchema => ({ type: 'array', description, items });
const mapOf = (description: string, values: JsonSchema): JsonSchema => ({
  type: 'object',
  description,
  additionalProperties: values,
});
/** Builds the schema of a value that may have several types. */
const free = (description: string): JsonSchema => ({ description, 'x-kubernetes-preserve-unknown-fields': true });
const TEXT: JsonSchema = { type: 'string' };
const texts = (description: string): JsonSchema => list(description, TEXT);
const labels = (description: string): JsonSchema => mapOf(description, TEXT);
const hidden = (description: string): JsonSchema => free(`${description}: a text, or {secret: NAME, key: KEY}.`);
const inSecret = (description: string): JsonSchema =>
  record(`${description}, in a Secret of kube-system. Required.`, {
    secret: text('The name of the Secret.'),
    key: text('The key in the Secret.'),
  });

const SERVER: Members = {
  headers: mapOf('Headers of HTTP requests. Each value is a text, or {secret: NAME, key: KEY}.', free('')),
  ca: hidden('What alone is trusted there, in place of the authorities of the machine. A certificate in PEM'),
};

const RULE: JsonSchema = record('It has expr, and record or alert.', {
  record: text('The name of the series that the rule writes.'),
  alert: text('The name of the alert.'),
  expr: { description: 'The expression, in PromQL.', 'x-kubernetes-int-or-string': true },
  for: text('How long the expression must hold until the alert fires, such as 5m.'),
  keep_firing_for: text('How long the alert goes on afterwards, such as 5m.'),
  labels: labels('Labels that the results get.'),
  annotations: labels('Texts for people, such as summary.'),
});

const SHARED_KEY = hidden('The key that both sides of the forward protocol know');

const SECTIONS: Record<SettingsSection, JsonSchema> = {
  backups: record('Scheduled backups of the cluster. They need a schedule, and directory or s3.', {
    schedule: text('When backups are written: five fields of cron, or @daily and the like. Required.'),
    timeZone: text('The time zone of the schedule, such as Europe/Berlin. Default: UTC.'),
    directory: text('Where backups go: an absolute path on the node that writes.'),
    s3: record('Where backups go, in place of a directory: a bucket of any server that speaks S3.', {
      endpoint: text('https://HOST or https://HOST:PORT, without the bucket. Required.'),
      bucket: text('The name of the bucket. Required.'),
      prefix: text('The beginning of all names in the bucket, such as production/.'),
      region: text('The region of the bucket. Default: us-east-1.'),
      virtualHost: flag('The bucket is the first part of the host, and not of the path. Default: false.'),
      accessKeyId: inSecret('The id of the key'),
      secretAccessKey: inSecret('The key itself'),
      sessionToken: record('The token of a temporary key, in a Secret of kube-system.', {
        secret: text('The name of the Secret.'),
        key: text('The key in the Secret.'),
      }),
      authority: text('PEM of the authority of your own server, or of its certificate.'),
    }),
    node: text('The node that writes; name one if the directory is on its own disk. Default: the leader.'),
    keep: int('How many backups stay. Default: 14, unless keepDays is set.'),
    keepDays: int('For how many days backups stay. Of keep and keepDays, the stricter rule counts.'),
    keepDaily: int('For how many days the last backup of the day stays, in addition to those of keep and keepDays.'),
    readBackGiB: int('How many GiB a day backups may read back to find damage; 0 turns it off. Default: 100.'),
    images: flag('Loaded images are in the backups. Default: true.'),
    volumes: flag('The content of replicated volumes is in the backups. Default: true.'),
    rehearse: free('Each day one namespace is tried out: true, false, or a list of those that may be. Default: true.'),
  }),
  telemetry: record('Alerts, rules, and the stores that get samples. Without it nothing leaves the cluster.', {
    externalLabels: labels('Labels that alerts and written samples get.'),
    externalUrl: text('The address at which people find Prometheus, for links in alerts.'),
    alerts: list(
      'Receivers of alerts.',
      record('It has one of webhook, mail and alertmanager.', {
        webhook: text('A URL, which gets the body that Alertmanager sends to webhooks.'),
        alertmanager: text('The URL of an Alertmanager. Of a Service, every ready endpoint gets all alerts.'),
        mail: texts('The addresses that get mail.'),
        from: text('The sender of mail. Required with mail.'),
        server: text('The mail server: smtp://HOST:PORT, or smtps://HOST:PORT. Required with mail.'),
        user: text('The user at the mail server.'),
        password: hidden('The password at the mail server, which is sent only over TLS'),
        match: labels('The receiver gets only alerts with all of these labels.'),
        ...SERVER,
      }),
    ),
    remoteWrite: list(
      'Stores that get all samples.',
      record('A store.', {
        url: text('The URL at which it takes samples. Required.'),
        keep: text('A regular expression for names of metrics; the store gets only these.'),
        ...SERVER,
      }),
    ),
    ownRules: flag('false switches off the rules that come with the cluster. Default: true.'),
    rules: list(
      "Groups of rules as in Prometheus' files.",
      record('A group.', {
        name: text('The name of the group.'),
        interval: text('The time between two evaluations, such as 30s.'),
        limit: int('The most alerts or series that a rule may yield. 0: any number.'),
        query_offset: text('How far the rules look back, such as 1m.'),
        labels: labels('Labels that all results get.'),
        rules: list('The rules, which are evaluated in this order.', RULE),
      }),
    ),
  }),
  logs: record('Where lines of logs are sent, and from where nodes take them.', {
    leaveOut: texts('Regular expressions: a line of any Pod that matches one is not kept.'),
    send: list(
      'Receivers of lines.',
      record('It has one of elasticsearch, loki, otlp and forward.', {
        name: text('Keeps the place of the receiver when its address changes.'),
        namespaces: texts('The namespaces whose lines are sent. Default: all.'),
        elasticsearch: text('The URL of an Elasticsearch or OpenSearch.'),
        index: text('The index in Elasticsearch.'),
        loki: text('The URL of a Loki.'),
        otlp: text('The URL of a collector of OpenTelemetry, over HTTP.'),
        forward: text("A server that speaks Fluentd's forward protocol: tcp://HOST:PORT, or tls://HOST:PORT."),
        sharedKey: SHARED_KEY,
        tag: text('The tag of the lines in the forward protocol.'),
        ...SERVER,
      }),
    ),
    receive: record('What each node takes from others.', {
      forward: record("Lines in Fluentd's forward protocol; {} for the usual port.", {
        port: int('Default: 24224.'),
        sharedKey: SHARED_KEY,
      }),
      otlp: record('Spans, log records and metrics of OpenTelemetry; {} for the usual ports.', {
        port: int('The port for HTTP. Default: 4318.'),
        grpcPort: int('The port for gRPC. Default: 4317.'),
      }),
    }),
  }),
  certificates: record('The authority that gives certificates by ACME. Without it none is ever contacted.', {
    directory: text("URL of the authority's ACME directory; its documentation names it. Required."),
    agreeToTerms: flag("true: you agree to the authority's terms. Required."),
    email: text('Where the authority may write to.'),
    authority: text("PEM of the root of the authority's own web server, if that is not one that systems know."),
    externalAccount: text('Name of a Secret in kube-system with id and key, as some authorities give them.'),
  }),
  helmRepositories: labels('Helm repositories that the dashboard may ask for charts: up to 10 names, each with a URL.'),
};

const OMIT_DEFINITIONS = list(
  'API groups whose built-in CustomResourceDefinitions are removed, so that a chart can install its own. They stay while they have objects of yours.',
  { type: 'string', enum: ['gateway.networking.k8s.io', 'snapshot.storage.k8s.io'] },
);

const WHOLE = `The settings of the whole cluster, in one object: kubectl edit settings ${CLUSTER_SETTINGS_NAME}. Secrets that they name are in kube-system.`;
const SPEC =
  'A section that is set here counts; one that is absent is read from its ConfigMap in kube-system, where earlier releases have it.';

const definition: KubeObject & { spec: object } = {
  apiVersion: 'apiextensions.k8s.io/v1',
  kind: 'CustomResourceDefinition',
  metadata: {
    name: `${CLUSTER_SETTINGS_RESOURCE.resource}.${CLUSTER_SETTINGS_RESOURCE.group}`,
    annotations: { 'kontiki/given': 'true' },
  },
  spec: {
    group: CLUSTER_SETTINGS_RESOURCE.group,
    names: {
      kind: 'Settings',
      listKind: 'SettingsList',
      plural: CLUSTER_SETTINGS_RESOURCE.resource,
      singular: CLUSTER_SETTINGS_RESOURCE.resource,
    },
    scope: 'Cluster',
    versions: [
      {
        name: CLUSTER_SETTINGS_RESOURCE.version,
        served: true,
        storage: true,
        schema: {
          openAPIV3Schema: record(WHOLE, {
            apiVersion: TEXT,
            kind: TEXT,
            metadata: { type: 'object' },
            spec: record(SPEC, { ...SECTIONS, omitDefinitions: OMIT_DEFINITIONS }),
          }),
        },
      },
    ],
  },
};

const empty = {
  apiVersion: `${CLUSTER_SETTINGS_RESOURCE.group}/${CLUSTER_SETTINGS_RESOURCE.version}`,
  kind: 'Settings',
};
const object: KubeObject & { spec: object } = {
  ...empty,
  metadata: {
    name: CLUSTER_SETTINGS_NAME,
    // Without this annotation, the first `kubectl apply` prints a warning.
    annotations: {
      'kubectl.kubernetes.io/last-applied-configuration': JSON.stringify({
        ...empty,
        metadata: { name: CLUSTER_SETTINGS_NAME },
        spec: {},
      }),
    },
  },
  spec: {},
};

/** The CRD and its object, in this order because the object's kind must be defined first. */
export const OBJECTS: readonly KubeObject[] = [definition, object];

export const fileText = (): string => OBJECTS.map((one) => `${JSON.stringify(one)}\n`).join('');

if (import.meta.main) writeFileSync(FILE, fileText());
