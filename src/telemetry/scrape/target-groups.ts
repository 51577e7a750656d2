/** Lists of targets, as files and servers give them (`file_sd_config` and `http_sd_config` of Prometheus). */
import { type Check, isListOf, isMapOf, isShaped, isText, optional } from '#src/base/shape.ts';

export interface TargetGroup {
  targets?: string[];
  labels?: Record<string, string>;
}

/** The most groups of one list, and the most targets of one group. */
export const GROUPS_MAX = 2000;

export const isTargetGroups: Check = isListOf(
  isShaped({ targets: isListOf(isText(1000), GROUPS_MAX), labels: optional(isMapOf(isText(4096), 100)) }),
  GROUPS_MAX,
);

export const GROUPS_FORM = '[{"targets": ["HOST:PORT"], "labels": {"NAME": "VALUE"}}]';
