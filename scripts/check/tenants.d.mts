export function tenantProblems(file: string, text: string): string[];
