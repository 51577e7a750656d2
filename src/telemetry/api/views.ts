/** The views of targets, rules and alerts in the HTTP API. Their field names are Prometheus'. */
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
  /** This field and those below belong to alerting rules. */
  state?: 'inactive' | 'pending' | 'firing';
  duration?: number;
  keepFiringFor?: number;
  annotations?: Labels;
  alerts?: AlertView[];
}

export interface GroupView {
  name: string;
  /** The object that has the group, as NAMESPACE/NAME. */
  file: string;
  interval: number;
  limit: number;
  evaluationTime: number;
  lastEvaluation: string;
  rules: RuleView[];
}
