/** Entry point of the dashboard, a single-page application with overview, topic, group and node views. */
import { render } from "preact";
import { needsToken, setToken, token } from "./api.ts";
import { Groups, GroupView } from "./groups.tsx";
import { Nodes } from "./nodes.tsx";
import { Overview } from "./overview.tsx";
import { Status, ViewHeader } from "./parts.tsx";
import { usePolling } from "./use_polling.ts";
import { linkTo, route } from "./route.ts";
import { loadNode } from "./state.ts";
import { TopicView } from "./topic.tsx";
import { Topics } from "./topics.tsx";

const VIEWS = [["", "Overview"], ["topics", "Topics"], ["groups", "Groups"], ["nodes", "Nodes"]] as const;

function App() {
  const { error } = usePolling(loadNode, 2_000, [token.value]);
  const [view = ""] = route.value;
  return (
    <>
      <header class="bar">
        <a class="name" href={linkTo()}>Sentinel</a>
        <nav aria-label="Views">
          {VIEWS.map(([id, title]) => (
            <a key={id} href={linkTo(id)} aria-current={view === id ? "page" : undefined}>{title}</a>
          ))}
        </nav>
        <span role="status">
          {error === null
            ? <Status kind="good">Connected</Status>
            : <Status kind="bad">{needsToken.value ? "Not signed in" : error.message}</Status>}
        </span>
      </header>
      <main>
        {needsToken.value ? <SignIn /> : <View key={`${route.value.slice(0, 2).join("/")} ${token.value}`} />}
      </main>
    </>
  );
}

function View() {
  const [view, name, tab] = route.value;
  if (view === undefined) return <Overview />;
  if (view === "topics") return name === undefined ? <Topics /> : <TopicView name={name} tab={tab ?? "records"} />;
  if (view === "groups") return name === undefined ? <Groups /> : <GroupView name={name} />;
  if (view === "nodes") return <Nodes />;
  return <ViewHeader title="Page not found" />;
}

function SignIn() {
  const submit = (event: SubmitEvent): void => {
    event.preventDefault();
    setToken(String(new FormData(event.currentTarget as HTMLFormElement).get("token")).trim());
  };
  return (
    <form class="sign-in" onSubmit={submit}>
      <ViewHeader title="Sign in" />
      <p>{token.value === "" ? "This broker requires authentication." : "The broker rejected this token."}</p>
      <label>
        Token<input type="password" name="token" required autoComplete="current-password" />
      </label>
      <p class="quiet">The token is stored until you close this tab.</p>
      <button type="submit" class="main">Sign in</button>
    </form>
  );
}

render(<App />, document.querySelector("#app")!);
