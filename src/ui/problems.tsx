/** The peer's list of problems, which `skein status` and alerts show too. The page adds none and drops none. */
import { createContext, type ComponentChildren, type JSX } from 'preact';
import { useContext } from 'preact/hooks';
import { PROBLEMS_PATH, type ProblemList, type Problem } from '../api/problems/problem.js';
import { useApp } from './app.js';
import { usePolled, type Polled } from './parts/use-polled.js';

const EVERY_MS = 2_000;

const Context = createContext<Polled<ProblemList>>({});

export function ProblemsProvider({ children }: { readonly children: ComponentChildren }): JSX.Element {
  const query = new URLSearchParams({ namespace: useApp().namespace.value });
  const polled = usePolled<ProblemList>(`${PROBLEMS_PATH}?${query}`, EVERY_MS);
  return <Context.Provider value={polled}>{children}</Context.Provider>;
}

export const useProblems = (): Polled<ProblemList> => useContext(Context);

/** For the page of one object, whichever namespace the lists are limited to. */
export function useProblemsIn(namespace: string): readonly Problem[] {
  const isListed = ['', namespace].includes(useApp().namespace.value);
  const own = usePolled<ProblemList>(
    isListed ? undefined : `${PROBLEMS_PATH}?${new URLSearchParams({ namespace })}`,
    EVERY_MS,
  );
  const listed = useProblems();
  return ((isListed ? listed : own).value?.items ?? []).filter(({ about }) => about.namespace === namespace);
}
