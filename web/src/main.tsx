// The page: the session, the navigation, the keyboard shortcuts and the colour scheme.
import { render } from "preact";
import { useEffect, useState } from "preact/hooks";
import { call, type Failure, SIGNED_OUT } from "./api";
import { FlowsView } from "./flows";
import { OverviewView } from "./overview";
import { counted, Live, Notice } from "./parts";
import { href, takeToken, useRoute } from "./route";
import { SuggestView } from "./suggest";
import { TopologyView } from "./topology";
import type { Session } from "./types";
import { WhatIfView } from "./what-if";

const VIEWS = [
  { name: "overview", title: "Overview", View: OverviewView },
  { name: "topology", title: "Topology", View: TopologyView },
  { name: "flows", title: "Flows", View: FlowsView },
  { name: "what-if", title: "What-if", View: WhatIfView },
  { name: "suggest", title: "Suggest", View: SuggestView },
] as const;

function App() {
  const [session, setSession] = useState<Session>();
  const [failure, setFailure] = useState<Failure>();
  const open = (token = "") =>
    call<Session>("session", token ? JSON.stringify({ token }) : undefined).then(setSession, (error: Failure) => {
      setSession(undefined);
      setFailure(error);
    });
  useEffect(() => {
    open(takeToken());
    addEventListener(SIGNED_OUT, () => open());
    addEventListener("hashchange", () => location.hash.startsWith("#token=") && open(takeToken()));
    addEventListener("keydown", shortcut);
  }, []);
  if (session)
    return <Shell session={session} signOut={() => call("session", undefined, "DELETE").then(() => open())} />;
  return failure ? <SignIn failure={failure} open={open} /> : null;
}

function Shell({ session, signOut }: { session: Session; signOut: () => void }) {
  const { view, query } = useRoute();
  const current = VIEWS.find((one) => one.name === view) ?? VIEWS[0];
  useEffect(() => {
    document.title = `${current.title} · ovnbridge`;
  }, [current]);
  return (
    <>
      <header>
        <span class="brand">
          <img src="icon.svg" alt="" /> ovnbridge
        </span>
        <nav>
          {VIEWS.map((one, at) => (
            <a href={href(one.name)} aria-current={one === current && "page"} aria-keyshortcuts={`${at + 1}`}>
              {one.title} <kbd aria-hidden="true">{at + 1}</kbd>
            </a>
          ))}
        </nav>
        <span class="faint who" title={session.namespaces?.join(", ")}>
          {session.live ? session.user : "Recorded files"}
          {session.namespaces && ` · ${counted(session.namespaces.length, "namespace")}`}
        </span>
        <button type="button" onClick={switchScheme}>
          Light / dark
        </button>
        {session.user && (
          <button type="button" onClick={signOut}>
            Sign out
          </button>
        )}
      </header>
      <main>
        <Live.Provider value={session.live}>
          <current.View query={query} session={session} />
        </Live.Provider>
      </main>
    </>
  );
}

function SignIn({ failure, open }: { failure: Failure; open: (token: string) => void }) {
  const submit = (event: SubmitEvent) => {
    event.preventDefault();
    open(`${new FormData(event.currentTarget as HTMLFormElement).get("token")}`);
  };
  return (
    <main>
      <form class="card sign-in" onSubmit={submit}>
        <h1 class="brand">
          <img src="icon.svg" alt="" /> ovnbridge
        </h1>
        <p class="faint">{failure.hint}</p>
        <label>
          Token
          <input type="password" name="token" autocomplete="off" autofocus required />
        </label>
        {failure.message && <Notice tone="error">{failure.message}</Notice>}
        <button class="primary">Sign in</button>
      </form>
    </main>
  );
}

/** The digits choose a view, `/` goes to the view's first field, and Escape leaves a field or closes the panel. */
function shortcut(event: KeyboardEvent): void {
  const target = event.target as HTMLElement;
  const typing = target.matches("input, textarea, select");
  if (event.ctrlKey || event.metaKey || event.altKey) return;
  if (event.key === "Escape")
    return typing ? target.blur() : document.querySelector<HTMLElement>("[data-close]")?.click();
  if (typing) return;
  const view = VIEWS[Number(event.key) - 1];
  if (view) location.hash = href(view.name);
  if (event.key === "/") {
    event.preventDefault();
    document.querySelector<HTMLElement>("[data-search]")?.focus();
  }
}

function switchScheme(): void {
  const { dataset } = document.documentElement;
  const dark = dataset.scheme ? dataset.scheme === "dark" : matchMedia("(prefers-color-scheme: dark)").matches;
  localStorage.setItem("scheme", (dataset.scheme = dark ? "light" : "dark"));
}

document.documentElement.dataset.scheme = localStorage.getItem("scheme") ?? "";
render(<App />, document.body);
