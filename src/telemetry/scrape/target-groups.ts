/** Lists of targets, as provided by files and HTTP servers (Prometheus' `file_sd_config` and `http_sd_config`). */
import {
  boundedListCheck,
  boundedMapCheck,
  boundedStringCheck,
  objectShapeCheck,
  optionalCheck,
  type ValueCheck,
} from '#src/base/shape.ts';

export interface ScrapeTargetGroup {
  targets?: string[];
  labels?: Record<string, string>;
}

/** The maximum number of groups in a list, and of targets in a group. */
export const SCRAPE_TARGET_GROUPS_MAX = 2000;

export const isScrapeTargetGroupList: ValueCheck = boundedListCheck(
  objectShapeCheck({
    targets: boundedListCheck(boundedStringCheck(1000), SCRAPE_TARGET_GROUPS_MAX),
    labels: optionalCheck(boundedMapCheck(boundedStringCheck(4096), 100)),
  }),
  SCRAPE_TARGET_GROUPS_MAX,
);

export const SCRAPE_TARGET_GROUPS_EXAMPLE = '[{"targets": ["HOST:PORT"], "labels": {"NAME": "VALUE"}}]';
