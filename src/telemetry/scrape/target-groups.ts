/** Lists of targets, as provided by files and HTTP servers (Prometheus' `file_sd_config` and `http_sd_config`). */
import { isListOf, isMapOf, isText, matchesShape, optionalCheck, type ValueCheck } from '#src/base/shape.ts';

export interface TargetGroup {
  targets?: string[];
  labels?: Record<string, string>;
}

/** The maximum number of groups in a list, and of targets in a group. */
export const TARGET_GROUPS_MAX = 2000;

export const isTargetGroups: ValueCheck = isListOf(
  matchesShape({
    targets: isListOf(isText(1000), TARGET_GROUPS_MAX),
    labels: optionalCheck(isMapOf(isText(4096), 100)),
  }),
  TARGET_GROUPS_MAX,
);

export const TARGET_GROUPS_EXAMPLE = '[{"targets": ["HOST:PORT"], "labels": {"NAME": "VALUE"}}]';
