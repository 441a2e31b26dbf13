//! The runtime cannot start the process of a container.

use crate::parse::has_any;
use crate::scene::{PodExt, Scene, Sign, Workload, pod};
use crate::{CommandProblem, Fault, Finding};
use k8s_openapi::api::core::v1::PodSpec;

pub(super) fn find<'a>(workload: &Workload<'a>, _: &Scene<'a>) -> Option<Finding> {
    workload.failing_runs().find_map(|run| {
        let container = run.name().to_string();
        let messages = [run.waiting().map(|why| why.1), run.end().and_then(|end| end.message.as_deref())];
        let message = messages
            .into_iter()
            .flatten()
            .find(|text| has_any(text, &["exec: ", "exec container process", "runAsNonRoot"]));
        let text = message.unwrap_or("");
        let problem = match run.end().map(|end| end.exit_code) {
            _ if text.contains("runAsNonRoot") => None,
            _ if text.contains("exec format error") || workload.complaint(Sign::Platform).is_some() => {
                Some(CommandProblem::Platform)
            }
            _ if has_any(text, &["not found", "no such file"]) => Some(CommandProblem::NotFound),
            _ if has_any(text, &["permission denied", "is a directory"]) => {
                Some(CommandProblem::NotExecutable)
            }
            // Shells end like this.
            Some(127) => Some(CommandProblem::NotFound),
            Some(126) => Some(CommandProblem::NotExecutable),
            _ => return None,
        };
        let fault = problem.map_or(Fault::RunsAsRoot { container: container.clone() }, |problem| {
            Fault::Command { container, problem }
        });
        let start = |spec: &PodSpec| {
            let own = pod::containers(spec).find(|one| one.name == run.name());
            (
                own.map(|one| {
                    (one.image.clone(), one.command.clone(), one.args.clone(), one.security_context.clone())
                }),
                spec.security_context.clone(),
            )
        };
        let quote = message.map(|text| run.pod.quote(text)).or_else(|| workload.last_words(run));
        Some(workload.finding(fault).after(workload.release_of(start)).with(quote))
    })
}
