export function pastProblems(file: string, text: string): string[];
