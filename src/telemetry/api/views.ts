/** The shapes of targets, rules and alerts in the HTTP API. The field names are those of Prometheus. */
import type { SeriesLabels } from '../series/series.ts';

export interface ScrapeTargetsView {
  activeTargets: {
    discoveredLabels: SeriesLabels;
    labels: SeriesLabels;
    scrapePool: string;
    scrapeUrl: string;
    globalUrl: string;
    lastError: string;
    lastScrape: string;
    lastScrapeDuration: number;
    health: string;
    scrapeInterval: string;
    scrapeTimeout: string;
  }[];
  droppedTargets: { discoveredLabels: SeriesLabels; scrapePool: string }[];
}

export interface AlertView {
  labels: SeriesLabels;
  annotations: SeriesLabels;
  state: 'pending' | 'firing';
  activeAt: string;
  value: string;
}

export interface PrometheusRuleView {
  type: 'alerting' | 'recording';
  name: string;
  query: string;
  labels: SeriesLabels;
  health: 'unknown' | 'ok' | 'err';
  lastError?: string;
  evaluationTime: number;
  lastEvaluation: string;
  /** This field and the following ones are set only for alerting rules. */
  state?: 'inactive' | 'pending' | 'firing';
  duration?: number;
  keepFiringFor?: number;
  annotations?: SeriesLabels;
  alerts?: AlertView[];
}

export interface PrometheusRuleGroupView {
  name: string;
  /** The object that defines the group, as NAMESPACE/NAME. */
  file: string;
  interval: number;
  limit: number;
  evaluationTime: number;
  lastEvaluation: string;
  rules: PrometheusRuleView[];
}
