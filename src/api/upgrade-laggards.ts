/** Who has yet to follow an upgrade. Pure. */
import { releaseOf, UNNAMED_RELEASE } from './features/version.js';
import type { DeepReadonly, Stored } from './object.js';
import { RUNNER_RELEASE } from './skein/git-sources.js';
import type { Deployment } from './types/apps-v1.js';
import type { Node } from './types/core-v1.js';

export interface Participants {
  /** They count while they are away too, because they would return beside the others. */
  readonly nodes: readonly DeepReadonly<Stored<Node>>[];
  readonly witnesses: readonly { readonly name: string; readonly version?: string | undefined }[];
  /** By Git source, the Deployment of its runner. */
  readonly runners: ReadonlyMap<string, DeepReadonly<Deployment> | undefined>;
}

/** Names those whose release `lags`. */
export function laggardsOf(
  { nodes, witnesses, runners }: Participants,
  lags: (release: string | undefined) => boolean,
): string[] {
  const runnerLags = ({ spec }: DeepReadonly<Deployment>) =>
    (spec?.template.metadata?.annotations?.[RUNNER_RELEASE] ?? UNNAMED_RELEASE).split(',').some(lags);
  return [
    ...nodes.flatMap(({ metadata, status }) =>
      lags(releaseOf(status?.nodeInfo?.kubeletVersion)) ? metadata.name : [],
    ),
    ...witnesses.flatMap(({ name, version }) => (lags(releaseOf(version)) ? name : [])),
    ...[...runners].flatMap(([source, runner]) => (runner && runnerLags(runner) ? `the Git runner ${source}` : [])),
  ];
}
