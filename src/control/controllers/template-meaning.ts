/**
 * Whether pod templates ask for the same pods. Absent and empty are one, and so are a default or zero value that is
 * written out and one that is not: a release that fills in more defaults than the one before must not roll out
 * everything that its users apply again.
 */
import { isDeepStrictEqual } from 'node:util';
import { defaultPodTemplate } from '../../api/defaults/pod.js';
import { builtInCompiler } from '../../api/schema/built-in.js';
import { completed } from '../../api/schema/zero-values.js';
import type { PodTemplateSpec } from '../../api/types/core-v1.js';

/** Normalizes away nulls, empty lists and key order, which Kubernetes ignores when it compares. */
export function normal(value: unknown): unknown {
  if (Array.isArray(value)) return value.map(normal);
  if (typeof value !== 'object' || value === null) return value;
  const out: Record<string, unknown> = {};
  for (const [key, child] of Object.entries(value).sort(([a], [b]) => (a < b ? -1 : 1))) {
    if (child === null || child === undefined || (Array.isArray(child) && child.length === 0)) continue;
    out[key] = normal(child);
  }
  return out;
}

/** The meanings of frozen templates, as caches hold them: they are compared again with every event. */
const meanings = new WeakMap<PodTemplateSpec, Map<string, unknown>>();

function meaningOf(template: PodTemplateSpec, ignoredLabel: string): unknown {
  if (!Object.isFrozen(template)) return meaning(template, ignoredLabel);
  let known = meanings.get(template);
  if (!known) meanings.set(template, (known = new Map<string, unknown>()));
  if (!known.has(ignoredLabel)) known.set(ignoredLabel, meaning(template, ignoredLabel));
  return known.get(ignoredLabel);
}

function meaning(template: PodTemplateSpec, ignoredLabel: string): unknown {
  const copy = structuredClone(template);
  defaultPodTemplate(copy);
  const { labels, ...metadata } = copy.metadata ?? {};
  const { [ignoredLabel]: _, ...others } = labels ?? {};
  const schema = builtInCompiler().named('io.k8s.api.core.v1.PodTemplateSpec');
  return normal(completed(schema, { ...copy, metadata: { ...metadata, labels: others } }));
}

/** @param ignoredLabel What a controller adds to the template. */
export const sameTemplate = (
  a: PodTemplateSpec | undefined,
  b: PodTemplateSpec | undefined,
  ignoredLabel = '',
): boolean => isDeepStrictEqual(meaningOf(a ?? {}, ignoredLabel), meaningOf(b ?? {}, ignoredLabel));
