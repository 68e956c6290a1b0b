//! The parts of a verdict's text. Each part has a kind, so that no reader has to search its words.

use super::ProblemKind;

/// What a [`Statement`] tells.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StatementKind {
    /// A problem. Its note says what follows from it.
    Problem,
    /// The members that have this problem, with the Raft id if it names only one.
    Members(ProblemKind, Option<u64>),
    /// The node reaches no majority.
    LostMajority,
    /// What all the problems mean for requests.
    Effect,
    /// All voters are up, and one may fail.
    Healthy,
    /// A fact that adds nothing beside a problem.
    Aside,
    /// A fact with ids, which the dashboard shows on request.
    Detail,
    /// Something to do. Its note says more about it.
    Step,
    /// The step for the members that have this problem.
    Remedy(ProblemKind),
    /// The step if a majority has lost its data.
    Recovery,
    /// The reason for the step that follows.
    Background,
    /// What to do if the nodes that the first step asks to start are running.
    IfRunning,
}

/// One sentence of a verdict, and the sentences that belong to it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Statement {
    pub kind: StatementKind,
    /// The sentence's first words, which a title can replace; often empty.
    pub lead_in: &'static str,
    /// The rest of the sentence.
    pub text: String,
    /// Further sentences; often empty.
    pub note: String,
}

impl Statement {
    #[must_use]
    pub fn new(kind: StatementKind, text: &str) -> Self {
        Self {
            kind,
            lead_in: "",
            text: text.to_owned(),
            note: String::new(),
        }
    }

    #[must_use]
    pub fn problem(text: &str) -> Self {
        Self::new(StatementKind::Problem, text)
    }

    #[must_use]
    pub fn step(text: &str) -> Self {
        Self::new(StatementKind::Step, text)
    }

    /// Sets the sentences that follow.
    #[must_use]
    pub fn noting(mut self, note: &str) -> Self {
        note.clone_into(&mut self.note);
        self
    }

    pub(super) fn after(mut self, lead_in: &'static str) -> Self {
        self.lead_in = lead_in;
        self
    }

    /// Returns the first sentence.
    #[must_use]
    pub fn sentence(&self) -> String {
        self.lead_in.to_owned() + &self.text
    }

    /// Returns all sentences.
    #[must_use]
    pub fn whole(&self) -> String {
        let mut text = self.sentence();
        append_sentence(&mut text, &self.note);
        text
    }
}

/// Appends `sentence` to `text`, with a space between them unless one is empty.
pub fn append_sentence(text: &mut String, sentence: &str) {
    if !text.is_empty() && !sentence.is_empty() {
        text.push(' ');
    }
    text.push_str(sentence);
}

/// Returns the statements as one text.
pub(super) fn joined(statements: &[Statement]) -> String {
    let mut text = String::new();
    for statement in statements {
        append_sentence(&mut text, &statement.whole());
    }
    text
}

/// Who reads a verdict. A few sentences depend on that.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Reader {
    Terminal,
    Dashboard,
}

impl Reader {
    /// Returns the word for a silent member. The dashboard may still reach a member that is cut off.
    pub(super) const fn down(self) -> &'static str {
        match self {
            Self::Terminal => "down",
            Self::Dashboard => "unreachable",
        }
    }
}
