/**
 * Fills in the texts of alerts: `{{ $labels.pod }} uses {{ $value | humanizePercentage }}`. They are templates of Go with Prometheus' functions.
 * Source: Prometheus 3, rules/alerting.go.
 * Read next: src/base/go-template/, and template/functions.ts.
 */
import type { Found } from '#src/base/go-template/go.ts';
import { parseTemplate } from '#src/base/go-template/parse.ts';
import { runTemplate } from '#src/base/go-template/run.ts';
import { Struct } from '#src/base/go-template/values.ts';
import { FUNCTIONS } from './template/functions.ts';

export interface TemplateData {
  labels: Readonly<Record<string, string>>;
  value: number;
  externalLabels?: Readonly<Record<string, string>>;
  /** The address at which users find Prometheus. */
  externalUrl?: string;
  nowMs?: number;
  /** Answers a query. What it throws leaves the template as it is. */
  query?: (text: string) => readonly Found[];
}

export type Template = (data: TemplateData) => string;

/** The variables that Prometheus sets. */
const GIVEN = ['$labels', '$value', '$externalLabels', '$externalURL'];

/** Compiles a text. @throws TemplateProblem for a text that cannot be read. The template throws it for a text that cannot be computed. */
export function compileTemplate(text: string): Template {
  if (!text.includes('{{')) return () => text;
  const parsed = parseTemplate(text, FUNCTIONS, GIVEN);
  return ({ labels, value, externalLabels = {}, externalUrl = '', nowMs = 0, query = () => [] }) => {
    const data = new Struct({ Labels: labels, Value: value, ExternalLabels: externalLabels, ExternalURL: externalUrl });
    const variables = { $labels: labels, $value: value, $externalLabels: externalLabels, $externalURL: externalUrl };
    return runTemplate(parsed, { nowMs, externalUrl, query }, data, variables);
  };
}
