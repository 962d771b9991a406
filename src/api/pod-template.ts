import type { KubeObject } from './object.js';
import type { PodTemplateSpec } from './types/core-v1.js';

interface WithTemplate {
  readonly template?: PodTemplateSpec;
  readonly jobTemplate?: { readonly spec?: WithTemplate };
}

/** The template of a workload's pods, also those of a CronJob. */
export function templateOf({ spec }: KubeObject): PodTemplateSpec | undefined {
  const own = spec as WithTemplate | undefined;
  return (own?.jobTemplate?.spec ?? own)?.template;
}
