package main

// A Message is a request or a reply. Add the fields that you need.
type Message struct {
	ID       int64   `json:"id"`
	Type     string  `json:"type,omitempty"`
	Status   string  `json:"status,omitempty"`
	Key      string  `json:"key,omitempty"`
	Value    *string `json:"value,omitempty"`
	Primary  string  `json:"primary,omitempty"`
	Ts       int64   `json:"ts,omitempty"`
	StartTs  int64   `json:"start_ts,omitempty"`
	CommitTs int64   `json:"commit_ts,omitempty"`
}

// An Oracle issues timestamps.
type Oracle struct{}

// Handle returns the reply to a request, without its ID.
func (o *Oracle) Handle(request Message, now int64) Message {
	return Message{}
}

// A Store holds the versions and locks of its keys.
type Store struct{}

// NewStore returns an empty store.
func NewStore() *Store {
	return &Store{}
}

// Handle returns the reply to a request, without its ID.
func (s *Store) Handle(request Message, now int64) Message {
	return Message{}
}

func storeOf(key string) string {
	if key < "m" {
		return "store-1"
	}
	return "store-2"
}

// A Client runs one transaction at a time.
type Client struct {
	node *Node // See Request, Wait and Now in main.go.
}

// Begin starts a transaction.
func (c *Client) Begin() {
	panic("not implemented: Begin")
}

// Get returns the value, or nil.
func (c *Client) Get(key string) *string {
	panic("not implemented: Get")
}

// Set changes a key when the transaction commits.
func (c *Client) Set(key, value string) {
	panic("not implemented: Set")
}

// Commit returns "committed", "aborted" or "unknown".
func (c *Client) Commit() string {
	panic("not implemented: Commit")
}
