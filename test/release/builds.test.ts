/** Builds on a real node. `SKEIN_E2E_RUNTIME` and `SKEIN_TEST_BUILDAH` choose other programs. */
import { BUILD_PATIENCE_MS, useBuilds } from '../e2e/harness/builds.js';
import { classicBuilder } from './builds/classic.js';
import { confinement } from './builds/confinement.js';
import { dockerfileReference } from './builds/reference.js';
import { cacheAndOptions } from './builds/cache-and-options.js';

describe('builds', function () {
  this.timeout(BUILD_PATIENCE_MS);
  const lab = useBuilds();
  describe('the Dockerfile reference', () => dockerfileReference(lab));
  describe('the cache, and the options of a Compose file', () => cacheAndOptions(lab));
  describe('limits and confinement', () => confinement(lab));
  if (lab.cluster.lab.runtime === 'docker') describe('on a node without Buildah', () => classicBuilder(lab));
});
