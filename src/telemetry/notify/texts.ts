/**
 * Renders the text fields of receivers, which are Alertmanager templates such as `{{ range .Alerts }}{{
 * .Annotations.summary }}{{ end }}`.
 * Source: Alertmanager 0.34, template/template.go.
 */
import { errorMessageOf } from '#src/base/errors.ts';
import type { Alert } from '../rules/alerts.ts';
import { ALERT_TEMPLATE_FUNCTIONS } from '../rules/template/functions.ts';
import type { TemplateFunctions } from '#src/base/go-template/go.ts';
import { parseGoTemplate } from '#src/base/go-template/parse.ts';
import { executeGoTemplate } from '#src/base/go-template/run.ts';
import { goTimeFromSeconds } from '#src/base/go-template/times.ts';
import {
  formatTemplateValue,
  GoStruct,
  isTemplateList,
  isTemplateMap,
  type TemplateValue,
  unwrapGoCollection,
} from '#src/base/go-template/values.ts';
import type { SeriesLabels } from '../series/series.ts';
import { type AlertNotification, commonAlertLabels } from './forms.ts';

/**
 * Renders one template. A template error is rendered as a message in its place, because delivering the alert matters
 * more.
 */
export type RenderAlertTemplate = (text: string) => string;

const items = (value: TemplateValue): readonly TemplateValue[] => {
  const content = unwrapGoCollection(value);
  return isTemplateList(content) ? content : [];
};

const OF_ALERTMANAGER: TemplateFunctions = {
  ...ALERT_TEMPLATE_FUNCTIONS,
  join: (_, separator, list) =>
    items(list)
      .map((one) => formatTemplateValue(one))
      .join(formatTemplateValue(separator)),
  trimSpace: (_, text) => formatTemplateValue(text).trim(),
  stringSlice: (_, ...values) => values,
  toJson: (_, value) => JSON.stringify(plain(value)),
};

function plain(value: TemplateValue): unknown {
  const content = unwrapGoCollection(value);
  if (isTemplateList(content)) return content.map(plain);
  if (isTemplateMap(content))
    return Object.fromEntries(Object.entries(content).map(([name, one]) => [name, plain(one)]));
  return typeof content === 'bigint' ? Number(content) : content;
}

/** Labels or annotations, with the methods that Alertmanager gives them. */
function pairs(labels: SeriesLabels): GoStruct {
  const names = Object.keys(labels).toSorted((a, b) =>
    a === b ? 0 : a === 'alertname' || (b !== 'alertname' && a < b) ? -1 : 1,
  );
  const values = names.map((name) => labels[name] ?? '');
  const sorted = names.map((name) => new GoStruct({ Name: name, Value: labels[name] ?? '' }));
  return new GoStruct(
    {
      SortedPairs: () => new GoStruct({ Names: () => names, Values: () => values }, '', sorted),
      Names: () => names,
      Values: () => values,
      Remove: (given) => {
        const gone = new Set(items(given).map((one) => formatTemplateValue(one)));
        return pairs(Object.fromEntries(Object.entries(labels).filter(([name]) => !gone.has(name))));
      },
    },
    formatTemplateValue(labels),
    labels,
  );
}

const alertOf = (alert: Alert, external: SeriesLabels): GoStruct => {
  const beganMs = alert.firedAtMs ?? alert.activeAtMs;
  return new GoStruct({
    Status: alert.state,
    Labels: pairs({ ...external, ...alert.labels }),
    Annotations: pairs(alert.annotations),
    StartsAt: goTimeFromSeconds(beganMs / 1000),
    EndsAt: goTimeFromSeconds((alert.resolvedAtMs ?? 0) / 1000),
    GeneratorURL: alert.sourceUrl ?? '',
    Fingerprint: '',
  });
};

function dataOf({ message, external, externalUrl, receiver, groupLabels }: AlertNotification): GoStruct {
  const { firing, resolved } = message;
  const all = [...firing, ...resolved];
  const structs = (alerts: readonly Alert[]): GoStruct[] => alerts.map((one) => alertOf(one, external));
  const alerts = new GoStruct({ Firing: () => structs(firing), Resolved: () => structs(resolved) }, '', structs(all));
  return new GoStruct({
    Receiver: receiver,
    Status: firing.length > 0 ? 'firing' : 'resolved',
    Alerts: alerts,
    GroupLabels: pairs(groupLabels),
    ExternalURL: externalUrl,
    CommonLabels: pairs(commonAlertLabels(all.map(({ labels }) => ({ ...external, ...labels })))),
    CommonAnnotations: pairs(commonAlertLabels(all.map(({ annotations }) => annotations))),
  });
}

/** The predefined templates that receiver texts may refer to. */
const GIVEN = `
{{- define "title" }}[{{ if .Alerts.Firing }}{{ len .Alerts.Firing }} firing{{ else }}resolved{{ end }}]
{{- with .CommonLabels.alertname }} {{ . }}{{ end }}
{{- range .GroupLabels.Remove (stringSlice "alertname") }} {{ . }}{{ end }}{{ end }}
{{- define "details" }}{{ range . }}{{ .Labels.alertname }}
{{ range .Annotations.SortedPairs }}  {{ .Name }}: {{ .Value }}
{{ end }}{{ range .Labels.SortedPairs }}  {{ .Name }} = {{ .Value }}
{{ end }}
{{ end }}{{ end }}
{{- define "text" }}{{ if .Alerts.Firing }}Firing:

{{ template "details" .Alerts.Firing }}{{ end }}{{ if .Alerts.Resolved }}Resolved:

{{ template "details" .Alerts.Resolved }}{{ end }}{{ end }}
{{- define "slack.default.title" }}{{ template "title" . }}{{ end }}
{{- define "slack.default.text" }}{{ range .Alerts }}{{ if .Annotations.summary }}{{ .Annotations.summary }}{{ else }}{{ .Labels.alertname }}{{ end }}
{{ end }}{{ end }}
{{- define "slack.default.pretext" }}{{ end }}
{{- define "slack.default.fallback" }}{{ template "title" . }}{{ end }}
{{- define "slack.default.username" }}Kontiki{{ end }}
{{- define "slack.default.titlelink" }}{{ .ExternalURL }}{{ end }}
{{- define "slack.default.footer" }}{{ end }}
{{- define "slack.default.color" }}{{ if eq .Status "firing" }}danger{{ else }}good{{ end }}{{ end }}
{{- define "email.default.subject" }}{{ template "title" . }}{{ end }}
{{- define "email.default.html" }}<pre>{{ html (tmpl "text" .) }}</pre>{{ end }}
{{- define "pagerduty.default.description" }}{{ template "title" . }}{{ end }}
{{- define "pagerduty.default.client" }}Kontiki{{ end }}
{{- define "pagerduty.default.clientURL" }}{{ .ExternalURL }}{{ end }}
{{- define "pagerduty.default.instances" }}{{ template "details" . }}{{ end }}`;

export function createAlertTemplateRenderer(notice: AlertNotification): RenderAlertTemplate {
  const data = dataOf(notice);
  return (text) => {
    if (!text.includes('{{')) return text;
    try {
      const parsed = parseGoTemplate(GIVEN + text, OF_ALERTMANAGER);
      return executeGoTemplate(parsed, { nowMs: 0, externalUrl: notice.externalUrl, query: () => [] }, data, {});
    } catch (error) {
      return `<error in a template: ${errorMessageOf(error)}>`;
    }
  };
}
