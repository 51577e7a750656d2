/**
 * Renders the labels and annotations of alerts, such as `{{ $labels.pod }} uses {{ $value | humanizePercentage }}`.
 * They are Go templates with Prometheus' functions.
 * Source: Prometheus 3, rules/alerting.go.
 * Read next: src/base/go-template/, and template/functions.ts.
 */
import type { GoTemplateQuerySample } from '#src/base/go-template/go.ts';
import { parseGoTemplate } from '#src/base/go-template/parse.ts';
import { executeGoTemplate } from '#src/base/go-template/run.ts';
import { GoStruct } from '#src/base/go-template/values.ts';
import { ALERT_TEMPLATE_FUNCTIONS } from './template/functions.ts';

export interface AlertTemplateData {
  labels: Readonly<Record<string, string>>;
  value: number;
  externalLabels?: Readonly<Record<string, string>>;
  /** The external URL at which users reach Prometheus. */
  externalUrl?: string;
  nowMs?: number;
  /** Runs a query for the template. Errors that it throws propagate unchanged. */
  query?: (text: string) => readonly GoTemplateQuerySample[];
}

export type AlertTemplate = (data: AlertTemplateData) => string;

/** The variables that Prometheus sets. */
const GIVEN = ['$labels', '$value', '$externalLabels', '$externalURL'];

/**
 * Compiles a template. @throws GoTemplateError for a syntax error. The compiled template throws it for an execution
 * error.
 */
export function compileAlertTemplate(text: string): AlertTemplate {
  if (!text.includes('{{')) return () => text;
  const parsed = parseGoTemplate(text, ALERT_TEMPLATE_FUNCTIONS, GIVEN);
  return ({ labels, value, externalLabels = {}, externalUrl = '', nowMs = 0, query = () => [] }) => {
    const data = new GoStruct({
      Labels: labels,
      Value: value,
      ExternalLabels: externalLabels,
      ExternalURL: externalUrl,
    });
    const variables = { $labels: labels, $value: value, $externalLabels: externalLabels, $externalURL: externalUrl };
    return executeGoTemplate(parsed, { nowMs, externalUrl, query }, data, variables);
  };
}
