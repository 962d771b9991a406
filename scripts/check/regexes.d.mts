export function regexProblems(source: string): { line: number; text: string; problem: string }[];
