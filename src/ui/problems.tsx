/** The peer's list of problems, which `skein status` and alerts show too. The page adds none and drops none. */
import { createContext, type ComponentChildren, type JSX } from 'preact';
import { useContext } from 'preact/hooks';
import { PROBLEMS_PATH, type ProblemList, type Subject, type Problem } from '../api/problems/problem.js';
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

/** For the page of one object, whichever namespace the lists are limited to. Empty means all. */
export function useProblemsIn(namespace: string): Polled<readonly Problem[]> {
  const isListed = ['', namespace].includes(useApp().namespace.value);
  const own = usePolled<ProblemList>(
    isListed ? undefined : `${PROBLEMS_PATH}?${new URLSearchParams({ namespace })}`,
    EVERY_MS,
  );
  const listed = useProblems();
  const { value, failure } = isListed ? listed : own;
  if (!value) return failure ? { failure } : {};
  return { value: value.items.filter(({ about }) => namespace === '' || about.namespace === namespace) };
}

export const isAbout = ({ about }: Problem, { kind, namespace, name }: Subject): boolean =>
  about.kind === kind && about.namespace === namespace && about.name === name;

/** A pod that crashes is ready between its restarts, so only the problems tell that its workload fails. */
export const isFailing = (problems: readonly Problem[] | undefined, subject: Subject): boolean =>
  problems?.some((one) => one.severity === 'critical' && isAbout(one, subject)) ?? false;
