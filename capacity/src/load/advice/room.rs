//! Fits the size of one container into the room that LimitRanges and quotas leave it.

use super::SizeConstraint;
use actions::admission::limit_range::EQUAL;
use model::{Allowance, ContainerSize, Resource, WorkloadSize};
use std::collections::BTreeSet;

/// A request and a limit. A missing one is 0.
#[derive(Clone, Copy, Default, PartialEq)]
pub(super) struct Amounts {
    pub request: f64,
    pub limit: f64,
}

impl Amounts {
    pub fn of(own: Allowance) -> Amounts {
        Amounts { request: own.request.unwrap_or(0.0), limit: own.limit.unwrap_or(0.0) }
    }

    pub fn sum(containers: &[ContainerSize], resource: Resource) -> Amounts {
        containers.iter().fold(Amounts::default(), |sum, one| sum.plus(one.of(resource)))
    }

    pub fn largest(containers: &[ContainerSize], resource: Resource) -> Amounts {
        let all = containers.iter().map(|one| Amounts::of(one.of(resource)));
        all.fold(Amounts::default(), |a, b| Amounts {
            request: a.request.max(b.request),
            limit: a.limit.max(b.limit),
        })
    }

    pub fn plus(self, own: Allowance) -> Amounts {
        let own = Amounts::of(own);
        Amounts { request: self.request + own.request, limit: self.limit + own.limit }
    }

    pub fn minus(self, own: Allowance) -> Amounts {
        let own = Amounts::of(own);
        Amounts { request: self.request - own.request, limit: self.limit - own.limit }
    }
}

/// What one rule or one line of a quota allows a container.
pub(super) struct Room {
    constraint: SizeConstraint,
    /// The most that the container itself can have.
    most: Amounts,
    /// The least request, and the highest ratio of the limit to it. Both are about the sum with
    /// `others`, or about `init` if that is larger.
    min: f64,
    ratio: Option<f64>,
    others: Amounts,
    init: Amounts,
}

impl Room {
    /// `others` are the other containers of the pod together, and `init` its largest init container.
    pub fn all(
        size: &WorkloadSize,
        resource: Resource,
        now: Allowance,
        others: Amounts,
        init: Amounts,
    ) -> Vec<Room> {
        let now = Amounts::of(now);
        let rules = size.rules.iter().filter(|rule| rule.resource == resource).map(|rule| {
            let (others, init) = if rule.is_of_pod { (others, init) } else { Default::default() };
            let max = rule.max.unwrap_or(f64::INFINITY);
            Room {
                constraint: SizeConstraint::LimitRange(rule.range.clone()),
                most: Amounts { request: (max - others.request).max(now.request), limit: max - others.limit },
                min: rule.min.unwrap_or(0.0),
                ratio: rule.ratio,
                others,
                init,
            }
        });
        // A full quota only stops growth.
        let quotas = size.quotas.iter().filter(|room| room.resource == resource).map(|room| {
            let per_pod = room.amount / f64::from(room.pods);
            let most = match room.is_of_limits {
                true => Amounts { request: f64::INFINITY, limit: (per_pod - others.limit).max(now.limit) },
                false => {
                    Amounts { request: (per_pod - others.request).max(now.request), limit: f64::INFINITY }
                }
            };
            Room {
                constraint: SizeConstraint::Quota(room.quota.clone()),
                most,
                min: 0.0,
                ratio: None,
                others,
                init,
            }
        });
        rules.chain(quotas).collect()
    }

    fn least_request(&self, limit: f64) -> f64 {
        let Room { min, others, init, .. } = *self;
        let together =
            self.ratio.map_or(0.0, |ratio| (limit + others.limit).max(init.limit) / ratio).max(min);
        let least = if together <= init.request { 0.0 } else { together - others.request };
        match self.ratio.filter(|ratio| *ratio > 1.0 && limit > 0.0 && least > limit) {
            // Such a request raises the limit too.
            Some(ratio) => least.max((others.limit - ratio * others.request) / (ratio - 1.0)),
            None => least,
        }
    }

    fn most_limit(&self, request: f64) -> f64 {
        let together = (request + self.others.request).max(self.init.request);
        self.ratio.map_or(f64::INFINITY, |ratio| ratio * together - self.others.limit)
    }
}

/// The sizes that a container can have.
pub(super) struct Scale {
    pub now: Allowance,
    /// How many steps a core or a byte has.
    pub steps: f64,
    pub lowest_limit: f64,
    pub limit_follows: bool,
}

impl Scale {
    /// Returns the size nearest to `wanted` that fits into all rooms, if there is one. Adds the
    /// constraints of the rooms that change it.
    pub fn fit(
        &self,
        wanted: Allowance,
        rooms: &[Room],
        constraints: &mut BTreeSet<SizeConstraint>,
    ) -> Allowance {
        if wanted.request.is_none() {
            return wanted;
        }
        let mut size = Amounts::of(wanted);
        // A ratio raises the request. If there is no room for that, it holds back the limit.
        let moves: [fn(&Scale, &Room, Amounts) -> Amounts; 4] =
            [Scale::shrink, Scale::grow, Scale::shrink, Scale::narrow];
        for step in moves {
            for room in rooms {
                let moved = step(self, room, size);
                if moved != size {
                    constraints.insert(room.constraint.clone());
                }
                size = moved;
            }
        }
        Allowance { request: Some(size.request), limit: wanted.limit.map(|_| size.limit) }
    }

    fn shrink(&self, room: &Room, size: Amounts) -> Amounts {
        let now = Amounts::of(self.now);
        let request = self.at_most(size.request, room.most.request, now.request);
        let limit = self.at_most(size.limit, room.most.limit, now.limit);
        let limit = if self.limit_follows { limit.min(request) } else { limit }.max(self.lowest_limit);
        match self.now.limit {
            Some(_) if self.limit_follows => Amounts { request: limit, limit },
            Some(_) => Amounts { request: request.min(limit), limit },
            None => Amounts { request, ..size },
        }
    }

    fn grow(&self, room: &Room, size: Amounts) -> Amounts {
        let least = room.least_request(size.limit);
        if size.request * EQUAL >= least {
            return size;
        }
        let request = (least * self.steps - 1e-6).ceil() / self.steps;
        Amounts {
            request,
            limit: if self.now.limit.is_some() { size.limit.max(request) } else { size.limit },
        }
    }

    fn narrow(&self, room: &Room, size: Amounts) -> Amounts {
        let Some(now) = self.now.limit else { return size };
        let limit = self.at_most(size.limit, room.most_limit(size.request), now);
        Amounts { limit: limit.max(self.lowest_limit).max(size.request), ..size }
    }

    /// Rounds down to a step, but not below a present amount that fits.
    fn at_most(&self, amount: f64, most: f64, now: f64) -> f64 {
        if amount <= most * EQUAL {
            return amount;
        }
        let rounded = (most * self.steps + 1e-6).floor() / self.steps;
        if now <= most * EQUAL { rounded.max(now) } else { rounded }
    }
}
