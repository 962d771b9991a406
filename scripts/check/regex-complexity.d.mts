export function complexityOf(regex: RegExp): 'linear' | 'polynomial' | 'exponential';
