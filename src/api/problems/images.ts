/** Services whose tags have moved, where somebody wants to know, and scheduled updates that have failed. Pure. */
import { CONFIGMAPS } from '../resource.js';
import { projectFlags } from '../skein/compose-names.js';
import { NEWS, newsIn, shortDigest } from '../skein/image-news.js';
import { problem, type Problem, type World } from './problem.js';

export function imageProblems({ list }: World): Problem[] {
  const map = list(CONFIGMAPS, NEWS.namespace).find(({ metadata }) => metadata.name === NEWS.name);
  return Array.from(
    newsIn(map),
    ([key, { kind, namespace, name, project, service, reference, latest = '', failure }]) => {
      const where = projectFlags(project, namespace);
      const common = {
        key: `${failure === undefined ? 'news' : 'update'}/${key}`,
        about: { kind, namespace, name },
        group: `images/${namespace}`,
        edition: latest,
        afterMs: 0,
        severity: 'warning',
      } as const;
      return failure === undefined
        ? problem({
            ...common,
            rule: 'ImageOutdated',
            summary: `has a newer image of ${reference}`,
            cause: `The tag now names ${shortDigest(latest)}.`,
            remedy: `Run \`skein update ${where} ${service}\`.`,
          })
        : problem({
            ...common,
            rule: 'ImageUpdateFailed',
            summary: `was not updated to the newest image of ${reference}`,
            cause: failure,
            remedy: `See \`skein history ${where}\`. \`skein update ${where} ${service}\` tries again.`,
          });
    },
  );
}
