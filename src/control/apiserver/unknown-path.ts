/**
 * Upstream's error for a path at which nothing is served. It depends on which of upstream's handlers the path reaches.
 */
import { type ApiError, notFoundPath, PageNotFound } from '../../api/errors.js';
import type { KindRegistry } from '../../api/schema/registry.js';

/**
 * Below a built-in group everything is answered with a `Status`; elsewhere, custom resources' groups included, with
 * text.
 */
export const unknownPath = (registry: KindRegistry, group: string): ApiError =>
  registry.isBuiltInGroup(group) ? notFoundPath() : new PageNotFound();
