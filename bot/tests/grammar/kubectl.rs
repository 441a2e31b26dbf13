//! Tests commands that people know from kubectl and other tools.

use super::{PLACE, as_change, as_query, assert_answer_has, assert_answer_lacks, parsed};

#[test]
fn queries_of_kubectl_are_accepted() {
    for (line, canonical) in [
        ("kubectl get pods -n shop -c prod-eu", "get pods"),
        ("describe deployment web -n shop -c prod-eu", "describe deployment/web"),
        ("rollout status deploy/web --timeout=60s -n shop -c prod-eu", "describe deploy/web"),
        ("kubectl -n shop rollout history deploy web -c prod-eu", "describe deploy/web"),
        ("k -n shop get po -o wide -w -c prod-eu", "get po"),
        ("logs -f deploy/web --tail=20 -n shop -c prod-eu", "logs deploy/web --tail 20"),
    ] {
        assert_eq!(as_query(parsed(line)).canonical, format!("{canonical} {PLACE}"));
    }
}

#[test]
fn the_options_context_and_replicas_are_accepted() {
    for (line, canonical) in [
        ("kubectl --context prod-eu get pods -n shop", "get pods"),
        ("restart deploy/web -n shop --context=prod-eu", "restart deploy/web"),
        ("scale --replicas=3 deploy/web -n shop -c prod-eu", "scale deploy/web 3"),
        ("scale deploy/web --replicas 3 -n shop --context prod-eu", "scale deploy/web 3"),
    ] {
        assert_eq!(parsed(line).canonical(), format!("{canonical} {PLACE}"));
    }
}

#[test]
fn negative_replicas_are_refused_without_a_suggestion() {
    for line in [
        "scale web --replicas=-99",
        "scale deploy/web --replicas=-1 -n shop -c prod-eu",
        "kubectl scale deploy/web --replicas -1 -n shop -c prod-eu",
    ] {
        assert_answer_has(line, "a whole number of 0 or more");
        assert_answer_lacks(line, "Did you mean");
    }
}

#[test]
fn dry_runs_on_the_client_or_server_are_accepted_and_other_values_are_refused() {
    let restart = |value: &str| format!("restart deploy/web {PLACE} --dry-run={value}");
    for line in ["client", "server"].map(restart) {
        assert!(as_change(parsed(&line)).dry_run, "{line}");
    }
    for line in ["none", "false"].map(restart) {
        assert_answer_has(&line, "Leave it out to request the change");
        assert_answer_lacks(&line, "Example");
        assert_answer_lacks(&line, "Did you mean");
    }
    assert_answer_has("logs deploy/web --previous=true", "--previous takes no value");
}

#[test]
fn a_change_in_the_words_of_kubectl_gets_the_command_of_petrel_as_a_suggestion() {
    for (line, command) in [
        ("kubectl rollout undo deployment/web --to-revision=3", "rollback deployment/web --to 3"),
        ("rollout restart deploy/web", "restart deploy/web"),
        ("kubectl scale --replicas=3 deployment/web", "scale deployment/web 3"),
        ("scale deploy web --replicas 3", "scale deploy/web 3"),
        ("break-glass scale deploy web --replicas 3 --why x", "break-glass scale deploy/web 3 --why x"),
        ("kubectl set image deploy/web app=shop/web:2", "set-image deploy/web app=shop/web:2"),
        ("kubectl delete pod web-1", "delete-pod web-1"),
    ] {
        assert_answer_has(&format!("{line} {PLACE}"), &format!("Did you mean `{command} {PLACE}`?"));
    }
}

#[test]
fn a_suggestion_translates_the_options_of_kubectl() {
    for (line, suggestion) in [
        ("k -n shop --context prod-eu rollout restart deploy/web", "`restart deploy/web -n shop -c prod-eu`"),
        ("logs deploy/web -c app -n shop", "`logs deploy/web --container app -n shop`"),
        (
            "kubectl rollout restart deploy/web -n shop -c prod-eu --dry-run=client",
            "`restart deploy/web --dry-run -n shop -c prod-eu`",
        ),
    ] {
        assert_answer_has(line, suggestion);
    }
}

#[test]
fn an_unknown_command_of_kubectl_is_named_by_its_verb() {
    for line in ["kubectl edit deploy/cart", "kubectl -n shop edit deploy/cart"] {
        assert_answer_has(line, "Petrel has no `edit`");
        assert_answer_has(line, "`apply`");
    }
    assert_answer_has("kubectl -n shop certificate approve x", "there is no command 'certificate'");
}

#[test]
fn habits_from_other_tools_get_advice() {
    for (line, advice) in [
        ("use prod-eu", "Name the cluster and namespace with"),
        ("kubectl exec -it web -- sh", "Petrel opens no shell"),
        ("get pods -n shop | grep pay", "Petrel has no pipes"),
        ("@bob please look", "Petrel reads only commands"),
        ("close 90704eaa", "An incident ends by itself"),
        ("Close 90704eaa", "`silence ID`"),
        ("delete deploy checkout", "Petrel has no general `delete`"),
        ("status", "`clusters` shows"),
        ("status", "Did you mean `incidents`?"),
        ("health", "Did you mean `incidents`?"),
        ("list clusters", "Did you mean `clusters`?"),
        ("ls pods -n shop -c prod-eu", "Did you mean `get pods -n shop -c prod-eu`?"),
        ("show deploy/web -n shop -c prod-eu", "Did you mean `describe deploy/web -n shop -c prod-eu`?"),
        ("start", "Did you mean `help`?"),
        ("kubectl version", "Did you mean `clusters`?"),
        ("kubectl auth can-i get pods", "Did you mean `whoami`?"),
        ("stop deploy/web", "`cancel ID` stops a request"),
        ("kubectl create job x --from=cj/y", "`run-job cj/NAME`"),
        ("kubectl patch deploy web", "`apply` creates or changes any object"),
        ("kubectl port-forward web 80", "Petrel opens no connection"),
        ("lgtm", "`approve ID`"),
        ("rest", "Did you mean restart?"),
        ("helm list", "Did you mean `releases`?"),
        ("approve", "`requests` lists the open requests"),
        ("approve", "Example: approve <ID> prod-eu"),
        ("undo", "To take back a release, use `rollback`."),
        ("undo", "`requests --all` lists"),
        ("silence payments 1h", "`incidents` lists the open incidents"),
        ("why payments", "needs its kind: deploy/payments"),
        ("logs -l app=payments", "`get pods -l LABELS`"),
        ("get pods --field-selector status.phase=Failed", "`-l` selects objects by their labels"),
    ] {
        assert_answer_has(line, advice);
    }
    assert_answer_lacks("get pods -n shop | grep pay", "too many");
}
