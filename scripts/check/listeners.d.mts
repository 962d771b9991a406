export function listenerProblems(file: string, text: string): string[];
