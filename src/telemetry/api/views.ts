/** The shapes of targets, rules and alerts in the HTTP API. The field names are those of Prometheus. */
import type { Labels } from '../series/series.ts';

export interface TargetsView {
  activeTargets: {
    discoveredLabels: Labels;
    labels: Labels;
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
  droppedTargets: { discoveredLabels: Labels; scrapePool: string }[];
}

export interface AlertView {
  labels: Labels;
  annotations: Labels;
  state: 'pending' | 'firing';
  activeAt: string;
  value: string;
}

export interface RuleView {
  type: 'alerting' | 'recording';
  name: string;
  query: string;
  labels: Labels;
  health: 'unknown' | 'ok' | 'err';
  lastError?: string;
  evaluationTime: number;
  lastEvaluation: string;
  /** This field and the following ones are set only for alerting rules. */
  state?: 'inactive' | 'pending' | 'firing';
  duration?: number;
  keepFiringFor?: number;
  annotations?: Labels;
  alerts?: AlertView[];
}

export interface GroupView {
  name: string;
  /** The object that defines the group, as NAMESPACE/NAME. */
  file: string;
  interval: number;
  limit: number;
  evaluationTime: number;
  lastEvaluation: string;
  rules: RuleView[];
}
