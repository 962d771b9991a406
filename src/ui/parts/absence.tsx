/** Why a list shows nothing. Only one that has been read is called empty. */
import type { ComponentChildren, JSX } from 'preact';
import type { KubeObject } from '../../api/object.js';
import type { Collection } from '../net/collection.js';
import { Failure } from './failure.js';

export interface Loaded {
  readonly complete: boolean;
  readonly failure: Error | undefined;
}

export const loadOf = (...all: readonly Pick<Collection<KubeObject>, 'complete' | 'failure'>[]): Loaded => ({
  complete: all.every(({ complete }) => complete.value),
  failure: all.map(({ failure }) => failure.value).find(Boolean),
});

export const Absence = ({
  of: { complete, failure },
  children,
}: {
  readonly of: Loaded;
  readonly children: ComponentChildren;
}): JSX.Element => (failure ? <Failure failure={failure} /> : <>{complete ? children : 'Loading …'}</>);
