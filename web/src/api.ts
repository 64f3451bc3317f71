// Requests to the server, and the hook through which views make them.
import { useEffect, useState } from "preact/hooks";

export class Failure extends Error {
  constructor(
    message: string,
    readonly status = 0,
    readonly hint = "",
  ) {
    super(message);
  }
}

/** The event that a request dispatches on `window` when the session has ended. */
export const SIGNED_OUT = "signed-out";

/** Calls a route. With a body, the default method is POST. Throws Failure. */
export async function call<T>(path: string, body?: string, method = body ? "POST" : "GET"): Promise<T> {
  let response: Response;
  try {
    // With this header, a tenant's network is called `team/main`, and not by its generated name.
    const headers = { "Content-Type": "application/json", "Ovnbridge-Names": "people" };
    response = await fetch(`api/${path}`, { method, body, headers });
  } catch {
    throw new Failure("The console's server does not answer.");
  }
  const answer = await response.json().catch(() => ({ error: `The server answered with status ${response.status}.` }));
  if (response.ok) return answer as T;
  if (response.status === 401 && path !== "session") dispatchEvent(new Event(SIGNED_OUT));
  throw new Failure(answer.error, response.status, answer.hint);
}

export interface Answer<T> {
  value?: T;
  error?: string;
  waiting: boolean;
}

/**
 * Calls a route whenever the path or the body changes, and every `seconds` while the page is visible.
 * A repeated call keeps the last value until it has a new one. A null path calls nothing.
 */
export function useAnswer<T>(path: string | null, { body, seconds = 0 }: { body?: string; seconds?: number } = {}) {
  const [answer, setAnswer] = useState<Answer<T>>({ waiting: path !== null });
  useEffect(() => {
    setAnswer((last) => ({ value: body || path === null ? undefined : last.value, waiting: path !== null }));
    if (path === null) return;
    let active = true;
    let timer = 0;
    const ask = async (first: boolean) => {
      try {
        if (first || !document.hidden) {
          const value = await call<T>(path, body);
          if (active) setAnswer({ value, waiting: false });
        }
      } catch (error) {
        const { message, status } = error as Failure;
        // The last value would be wrong for an invalid filter, and forbidden after a lost permission.
        const outdated = status === 400 || status === 403;
        if (active) setAnswer((last) => ({ value: outdated ? undefined : last.value, error: message, waiting: false }));
      }
      if (active && seconds) timer = setTimeout(() => ask(false), seconds * 1000);
    };
    ask(true);
    return () => {
      active = false;
      clearTimeout(timer);
    };
  }, [path, body, seconds]);
  return answer;
}
